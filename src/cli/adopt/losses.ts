// What the guest loses by an adoption, beyond the changes of the import.
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { systemCodeOf } from '../../common/error.js';
import { parseDomain } from '../../domain/read-domain.js';
import { isExecutable } from '../../host/qemu.js';
import { describeLiveOnly } from './domain-differences.js';
import { dumpRunningDomain, idOfDomain } from './virsh.js';

/** The hooks that libvirt runs for a guest or its ports. See https://libvirt.org/hooks.html. */
const HOOKS = ['qemu', 'network'];

/** libvirt's QEMU uses transparent huge pages even if the domain has no <memoryBacking>, so this applies to every guest. */
export const HUGE_PAGES_LOSS =
  'the guest loses the host\'s huge pages, so random access to gigabytes of RAM gets slower, even without protection: see "Huge pages" in docs/sizing.md';

export async function describeHooks(directory = '/etc/libvirt/hooks'): Promise<string[]> {
  const lines: string[] = [];
  for (const hook of HOOKS.map((name) => join(directory, name))) {
    const further = await readdir(`${hook}.d`).catch((error: unknown) => {
      if (['ENOENT', 'ENOTDIR'].includes(systemCodeOf(error) ?? '')) return [];
      throw error;
    });
    for (const path of [hook, ...further.sort().map((name) => join(`${hook}.d`, name))])
      if (await isExecutable(path))
        lines.push(
          `Kemari does not run libvirt's hook ${path}: set up on every node what it does for this guest`,
        );
  }
  return lines;
}

/** @param xml the persistent definition of a running domain. @throws AgentError unavailable */
export async function describeHotPlugged(xml: string): Promise<string[]> {
  const id = idOfDomain(xml);
  const live = parseDomain(await dumpRunningDomain(id), id.name);
  return describeLiveOnly(live.root, parseDomain(xml, id.name).root).map(
    (what) =>
      `only the running guest has ${what}, so the reboot loses that: to keep it, add it with virsh edit`,
  );
}
