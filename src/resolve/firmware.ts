import { quote } from '../common/error.js';
import { attributeAt, find, findAll, type Element } from '../common/xml.js';
import type { Firmware } from '../host/firmware.js';
import type { HostProbes } from '../host/probes.js';
import { chipsetOf, machineOf } from './machine.js';
import { nvramPathOf, nvramSize, usesNvram } from './nvram.js';
import type { Resolution, Resolver } from './resolution.js';

/** Where distributions install UEFI builds. A loader anywhere else is the operator's own and is never replaced. */
const PACKAGED_LOADER = /^\/(usr\/share|nix\/store|run\/libvirt)\/.*(ovmf|edk2)/i;

/** Descriptor features that a build must have (true) or must lack (false). */
type Features = readonly (readonly [name: string, enabled: boolean])[];

function requestedFeatures(domain: Element): Features {
  const features = findAll(domain, 'os/firmware/feature').map(
    ({ attributes }) => [attributes.get('name') ?? '', attributes.get('enabled') === 'yes'] as const,
  );
  const secure = attributeAt(domain, 'os/loader', 'secure');
  if (secure !== undefined) features.push(['requires-smm', secure === 'yes']);
  // An SMM build does not boot without SMM and a flash variable store.
  if (attributeAt(domain, 'features/smm', 'state') === 'off' || !usesNvram(domain))
    features.push(['requires-smm', false]);
  return features;
}

/** The foreign descriptors are not available here, so the file names tell whether Secure Boot was in use. */
function foreignFeatures(domain: Element, loader: Element): Features {
  if (find(domain, 'os/firmware/feature') || !usesNvram(domain)) return [];
  const secureName = /secboot|secure|smm|[.-]ms[.-]/;
  if (loader.attributes.get('secure') !== 'yes' && !secureName.test(loader.text))
    return [['requires-smm', false]];
  const template = attributeAt(domain, 'os/nvram', 'template');
  const enrolled = template === undefined || /secboot|[.-](ms|suse|opensuse)[.-]/.test(template);
  return [
    ['secure-boot', true],
    ['enrolled-keys', enrolled],
  ];
}

function supports({ machines }: Firmware, machine: string): boolean {
  const name = machine.startsWith('pc-') ? machine : `pc-${chipsetOf(machine) ?? ''}-`;
  return machines.some((pattern) =>
    pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern,
  );
}

function hasFeatures(build: Firmware, features: Features): boolean {
  return features.every(([name, on]) => build.features.includes(name) === on);
}

function explainMismatch(installed: readonly Firmware[], machine: string, features: Features): string {
  const wanted = features.map(([name, on]) => `${name}=${on ? 'yes' : 'no'}`);
  const q35 = machine.replace('i440fx', 'q35');
  if (installed.some((build) => supports(build, q35) && hasFeatures(build, features))) {
    const kind = wanted.length === 0 ? '' : ` with ${quote(wanted.join(', '))}`;
    return `the installed UEFI firmware${kind} needs q35; write machine='${quote(q35)}' in <type>, or name another firmware in <loader>`;
  }
  const remedy = installed.length === 0 ? 'install the ovmf package' : 'ask for other features in <os>,';
  return `no installed UEFI firmware matches ${quote([machine, ...wanted].join(', '))}; ${remedy} or name the firmware in <loader>`;
}

/** @returns the first suitable build, or the reason why there is none. */
async function select(domain: Element, features: Features, host: HostProbes): Promise<Firmware | string> {
  const machine = machineOf(domain);
  const installed = await host.firmware();
  const builds = installed.filter((build) => supports(build, machine) && hasFeatures(build, features));
  const [preferred] = builds;
  if (!preferred) return explainMismatch(installed, machine, features);
  // OVMF locates its variables by a fixed flash layout, so a store of another size is unusable.
  for (const path of [nvramPathOf(domain), attributeAt(domain, 'os/nvram', 'template')]) {
    const bytes = usesNvram(domain) ? await nvramSize(path, host) : undefined;
    if (bytes === undefined) continue;
    return (
      builds.find(({ nvram_bytes }) => nvram_bytes === bytes) ??
      `no installed UEFI firmware fits the variables in ${quote(path ?? '')} (${bytes} bytes); ` +
        "copy the guest's original firmware to every node and name it in <loader>"
    );
  }
  return preferred;
}

async function install(
  domain: Element,
  os: Element,
  build: Firmware,
  result: Resolution,
  host: HostProbes,
): Promise<void> {
  const loader = find(os, 'loader') ?? os.addChild('loader', 'type');
  loader.setAttribute('readonly', 'yes');
  loader.setAttribute('type', 'pflash');
  loader.removeAttribute('format');
  if (build.features.includes('requires-smm')) loader.setAttribute('secure', 'yes');
  loader.setText(build.loader);
  let details = build.features.includes('secure-boot')
    ? `Secure Boot ${build.features.includes('enrolled-keys') ? 'with' : 'without'} enrolled keys`
    : 'no Secure Boot';
  if (usesNvram(domain) && (await nvramSize(attributeAt(os, 'nvram', 'template'), host)) === undefined) {
    const nvram = find(os, 'nvram') ?? os.addChild('nvram', 'loader');
    nvram.setAttribute('template', build.template);
    nvram.removeAttribute('templateFormat');
    details += `, NVRAM template ${build.template}`;
  }
  const action =
    loader.text === ''
      ? 'selected UEFI firmware'
      : `replaced loader ${quote(loader.text)}, which this host lacks, with`;
  result.changed(loader, `${action} ${build.loader} (${details})`);
}

/** Selects a loader for <os firmware='efi'> from QEMU's firmware descriptors, as libvirt does. */
export const selectFirmware: Resolver = async (domain, result, host) => {
  const os = find(domain, 'os');
  if (os?.attributes.get('firmware') !== 'efi' || (find(os, 'loader')?.text ?? '') !== '') return;
  const build = await select(domain, requestedFeatures(domain), host);
  if (typeof build === 'string') result.failed(os, 'firmware-autoselection', build);
  else await install(domain, os, build, result, host);
};

/** Replaces another distribution's UEFI loader with an equivalent build of this host. */
export const replaceForeignLoader: Resolver = async (domain, result, host) => {
  const [os, loader] = [find(domain, 'os'), find(domain, 'os/loader')];
  if (!os || !loader || !PACKAGED_LOADER.test(loader.text)) return;
  if ((await host.flashSize(loader.text)) !== undefined) return;
  const build = await select(
    domain,
    [...requestedFeatures(domain), ...foreignFeatures(domain, loader)],
    host,
  );
  if (typeof build !== 'string') {
    await install(domain, os, build, result, host);
    return;
  }
  const text = `this host lacks loader ${quote(loader.text)}, and ${build}`;
  if (usesNvram(domain)) result.failed(loader, 'firmware-autoselection', text);
  else result.notice(loader, text);
};
