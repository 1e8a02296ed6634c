import { quote } from '../common/error.js';
import { attributeAt, find, type Element } from '../common/xml.js';
import type { HostProbes } from '../host/probes.js';
import type { Resolver } from './resolution.js';

/** A plain <loader> without <nvram> runs without a variable store, unless import adds one. */
export function usesNvram(domain: Element): boolean {
  if (
    attributeAt(domain, 'os/loader', 'stateless') === 'yes' ||
    attributeAt(domain, 'os/loader', 'type') === 'rom'
  )
    return false;
  return (
    find(domain, 'os/nvram') !== undefined ||
    attributeAt(domain, 'os', 'firmware') === 'efi' ||
    attributeAt(domain, 'os/loader', 'secure') === 'yes'
  );
}

/** The default is libvirt's, so that a guest that has run under libvirt keeps its variables. */
export function nvramPathOf(domain: Element): string | undefined {
  const nvram = find(domain, 'os/nvram');
  if (nvram && find(nvram, 'source')) return attributeAt(nvram, 'source', 'file');
  if (nvram && nvram.text !== '') return nvram.text;
  const name = (find(domain, 'name')?.text ?? '').replaceAll('/', '_');
  return `/var/lib/libvirt/qemu/nvram/${name}_VARS.${nvram?.attributes.get('format') === 'qcow2' ? 'qcow2' : 'fd'}`;
}

/** Undefined if the file is missing or empty. */
export async function nvramSize(path: string | undefined, host: HostProbes): Promise<number | undefined> {
  const bytes = path === undefined ? undefined : await host.flashSize(path);
  return bytes === 0 ? undefined : bytes;
}

async function templateOf(loader: string, host: HostProbes): Promise<string | undefined> {
  const described = (await host.firmware()).find((build) => build.loader === loader);
  if (described) return described.template;
  // Older builds have no descriptor, and are installed as a pair of files.
  const sibling = loader.replace(/CODE(?=[^/]*$)/, 'VARS');
  for (const path of sibling === loader ? [] : [sibling, sibling.replace('.secboot', '')])
    if ((await nvramSize(path, host)) !== undefined) return path;
  return undefined;
}

/** libvirt gives each read-only flash loader a variable store. Only import adds it, because it changes the hardware. */
export const addImpliedNvram: Resolver = async (domain, _result, host) => {
  const [os, loader] = [find(domain, 'os'), find(domain, 'os/loader')];
  if (!os || !loader || loader.text === '' || find(os, 'nvram')) return;
  const { type, readonly, stateless } = Object.fromEntries(loader.attributes);
  if (type !== 'pflash' || readonly !== 'yes' || stateless === 'yes') return;
  // libvirt cannot start an installed loader that has neither variables nor a template.
  const hasNoStore =
    (await host.flashSize(loader.text)) !== undefined &&
    (await templateOf(loader.text, host)) === undefined &&
    (await nvramSize(nvramPathOf(domain), host)) === undefined;
  if (!hasNoStore) os.addChild('nvram', 'loader');
};

/** Fills in the path and the template of the variable store, and checks that existing variables fit the loader. */
export const resolveNvram: Resolver = async (domain, result, host) => {
  const [os, loader] = [find(domain, 'os'), find(domain, 'os/loader')?.text ?? ''];
  const path = nvramPathOf(domain);
  if (!os || loader === '' || path === undefined || !usesNvram(domain)) return;
  const nvram = find(os, 'nvram') ?? os.addChild('nvram', 'loader');
  if (nvram.text === '' && !find(nvram, 'source')) {
    nvram.removeAttribute('type');
    nvram.setText(path);
    result.changed(nvram, `set the NVRAM file to libvirt's default, ${quote(path)}`);
  }
  const template = await templateOf(loader, host);
  if (template === undefined) return;
  const [actual, expected] = [await nvramSize(path, host), await nvramSize(template, host)];
  if (actual !== undefined && expected !== undefined && actual !== expected) {
    result.failed(
      nvram,
      'nvram-size',
      `<nvram> has ${actual} bytes, but <loader> needs ${expected}; name the firmware that created ${quote(path)} in <loader>`,
    );
  } else if (!nvram.attributes.has('template')) {
    nvram.setAttribute('template', template);
    result.changed(nvram, `set the NVRAM template to ${template}`);
  }
};

/** An import on another host would otherwise lose the boot entries without a word. */
export const reportMissingNvram: Resolver = async (domain, result, host) => {
  const [nvram, path] = [find(domain, 'os/nvram'), nvramPathOf(domain)];
  if (!nvram || path === undefined || (await nvramSize(path, host)) !== undefined) return;
  result.notice(
    nvram,
    `NVRAM file ${quote(path)} was not found on this host; copy it here to keep the guest's boot entries and keys, or the guest starts with those of the template`,
  );
};
