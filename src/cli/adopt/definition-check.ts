// Checks that libvirt would boot a definition from the storage that Kemari has used. The domain XML may have changed since
// the adoption, for example because a disk was moved.
import { attributeAt, find, findAll, type Element } from '../../common/xml.js';
import { readConfigFile } from '../../config/read-config.js';
import { parseDomain } from '../../domain/read-domain.js';
import { hostProbes } from '../../host/probes.js';
import { resolveForImport } from '../../resolve/resolve-domain.js';
import type { Refusal } from './step.js';
import { dumpDomain } from './virsh.js';

/** Where a resolved domain keeps the guest's state, by the name of the part. Pure. */
export function storageOf(domain: Element): Map<string, string> {
  const place = (source: Element | undefined) =>
    [source, ...(source ? findAll(source, 'host') : [])]
      .flatMap((one) =>
        ['file', 'dev', 'path', 'protocol', 'name', 'port'].flatMap((key) => one?.attributes.get(key) ?? []),
      )
      .join(' ');
  const disks = findAll(domain, 'devices/disk')
    .filter((disk) => disk.attributes.get('device') !== 'cdrom' && !find(disk, 'readonly'))
    .map((disk): [string, string] => [
      `disk ${attributeAt(disk, 'target', 'dev') ?? ''}`,
      `${place(find(disk, 'source'))} (${attributeAt(disk, 'driver', 'type') ?? 'raw'})`,
    ]);
  const storage = new Map([['UUID', find(domain, 'uuid')?.text.toLowerCase() ?? ''], ...disks]);
  const [nvram, tpm] = [find(domain, 'os/nvram'), find(domain, 'devices/tpm')];
  if (nvram) storage.set('NVRAM file', nvram.text || place(find(nvram, 'source')));
  if (tpm) storage.set('TPM state', place(find(tpm, 'backend/source')) || 'the default directory');
  return storage;
}

async function resolve(path: string) {
  const document = parseDomain(await readConfigFile(path), path);
  const choices = { allowed: { qemu_commandline: true }, bridges: [], drop: [] };
  const { chains } = await resolveForImport(document, choices, hostProbes());
  return { name: find(document.root, 'name')?.text ?? '', storage: storageOf(document.root), chains };
}

/**
 * Call this only while libvirt does not have the VM.
 * @returns the definition's name, and why libvirt must not use it
 * @throws AgentError if a file is unreadable, or libvirt does not answer
 */
export async function checkDefinition(
  path: string,
  config: string,
): Promise<Refusal & { readonly name: string }> {
  const [{ name, storage, chains }, used] = await Promise.all([resolve(path), resolve(config)]);
  const remedy = `correct it, or add --definition ${config}`;
  const reasons = [...used.storage]
    .filter(([part, place]) => storage.get(part) !== place)
    .map(([part, place]) => `${path} does not have the ${part} that Kemari uses, ${place}: ${remedy}`);
  // The blank image of a replica has no base. libvirt would let the old base show through its holes.
  if (chains.some(({ difference }) => difference))
    reasons.push(`${path} has a <backingStore> that differs from the image on this node: ${remedy}`);
  if ((await dumpDomain(name)) !== undefined)
    reasons.push(`libvirt has another domain with the name ${name}: rename it with virsh domrename`);
  return { name, reasons };
}
