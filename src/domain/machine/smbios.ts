import type { ElementReader } from '../element-reader.js';
import { matching, properties, singleLine } from '../values.js';
import type { QemuOption } from '../vm.js';

/** The SMBIOS structure type and the entry names of each child of <sysinfo>. */
const STRUCTURES = {
  bios: { type: 0, names: ['vendor', 'version', 'date', 'release'] },
  system: { type: 1, names: ['manufacturer', 'product', 'version', 'serial', 'uuid', 'sku', 'family'] },
  baseBoard: { type: 2, names: ['manufacturer', 'product', 'version', 'serial', 'asset', 'location'] },
  chassis: { type: 3, names: ['manufacturer', 'version', 'serial', 'asset', 'sku'] },
};
const OEM_STRINGS_TYPE = 11;
const VALUE_MAX = 1024;

function readEntry(entry: ElementReader, names: readonly string[], uuid: string): [string, string][] {
  const name = entry.required('name', 'version') && entry.choice('name', names);
  const value = singleLine(entry, VALUE_MAX);
  if (!name || !value) return [];
  if (name === 'release') matching(entry, value, /^\d{1,3}\.\d{1,3}$/, 'MAJOR.MINOR, such as 1.0');
  if (name !== 'uuid') return [[name, value]];
  // QEMU puts the domain's UUID into the table itself.
  const digits = (text: string): string => text.toLowerCase().replaceAll('-', '');
  if (digits(value) !== digits(uuid)) entry.invalid("differs from the domain's <uuid>: make them equal");
  return [];
}

function readSysinfo(sysinfo: ElementReader, uuid: string): QemuOption[] {
  const structures = Object.entries(STRUCTURES).flatMap(([name, { type, names }]) => {
    const entries = (sysinfo.child(name)?.children('entry') ?? []).flatMap((entry) =>
      readEntry(entry, names, uuid),
    );
    return entries.length === 0 ? [] : [{ type, ...Object.fromEntries(entries) }];
  });
  const strings = (sysinfo.child('oemStrings')?.children('entry') ?? []).map((entry) => ({
    type: OEM_STRINGS_TYPE,
    value: singleLine(entry, VALUE_MAX),
  }));
  return [...structures, ...strings].map((values) => ({ name: 'smbios', properties: properties(values) }));
}

export function readSmbios(domain: ElementReader, os: ElementReader | undefined): QemuOption[] {
  const smbios = os?.child('smbios');
  const mode = smbios?.choice('mode', ['sysinfo', 'emulate', 'host']);
  if (mode === 'host') smbios?.refuse('host-smbios', ['mode']);
  return domain.children('sysinfo').flatMap((sysinfo) => {
    if (sysinfo.choice('type', ['smbios', 'fwcfg']) === 'fwcfg') sysinfo.refuse('fwcfg', ['type']);
    else if (mode === 'sysinfo') return readSysinfo(sysinfo, domain.child('uuid')?.text() ?? '');
    else sysinfo.adapt('no-effect', [], "<os> lacks <smbios mode='sysinfo'/>");
    sysinfo.skipRest();
    return [];
  });
}
