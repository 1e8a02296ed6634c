// Checks that libvirt would boot a definition from the storage that Kemari has used. The domain XML may have changed since
// the adoption, for example because a disk was moved.
import { attributeAt, find, findAll, type Element } from '../../common/xml.js';
import { readConfigFile } from '../../config/read-config.js';
import { parseDomain } from '../../domain/read-domain.js';
import { hostProbes } from '../../host/probes.js';
import { resolveForImport } from '../../resolve/resolve-domain.js';
import { missingInLibvirt } from './libvirt-needs.js';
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

async function resolve(xml: string, subject: string) {
  const document = parseDomain(xml, subject);
  const choices = { allowed: { qemu_commandline: true }, bridges: [], drop: [] };
  const { chains } = await resolveForImport(document, choices, hostProbes());
  return { storage: storageOf(document.root), chains };
}

/** @param remedy how to correct the definition */
async function whyUnusable(xml: string, subject: string, config: string, remedy: string): Promise<string[]> {
  const missing = await missingInLibvirt(parseDomain(xml, subject).root);
  // Without its pool, a volume would also look like another disk.
  if (missing.length > 0) return missing.map((what) => `${subject} needs ${what}`);
  const [{ storage, chains }, used] = await Promise.all([
    resolve(xml, subject),
    resolve(await readConfigFile(config), config),
  ]);
  const reasons = [...used.storage]
    .filter(([part, place]) => storage.get(part) !== place)
    .map(([part, place]) => `${subject} does not have the ${part} that Kemari uses, ${place}: ${remedy}`);
  // The blank image of a replica has no base. libvirt would let the old base show through its holes.
  if (chains.some(({ difference }) => difference))
    reasons.push(`${subject} has a <backingStore> that differs from the image on this node: ${remedy}`);
  return reasons;
}

/** The name of a definition, and why libvirt must not use it. */
export type DefinitionCheck = Refusal & { readonly name: string };

/**
 * Call this only while libvirt does not have the VM.
 * @throws AgentError if a file is unreadable, or libvirt does not answer
 */
export async function checkDefinition(path: string, config: string): Promise<DefinitionCheck> {
  const xml = await readConfigFile(path);
  const name = find(parseDomain(xml, path).root, 'name')?.text ?? '';
  const reasons = await whyUnusable(xml, path, config, `correct it, or add --definition ${config}`);
  if ((await dumpDomain(name)) !== undefined)
    reasons.push(`libvirt has another domain with the name ${name}: rename it with virsh domrename`);
  return { name, reasons };
}

/** Checks a domain that libvirt already has. @throws AgentError as {@link checkDefinition} does */
export async function checkDefinedDomain(name: string, config: string): Promise<DefinitionCheck> {
  const [xml, subject] = [(await dumpDomain(name)) ?? '', `libvirt's domain ${name}`];
  return { name, reasons: await whyUnusable(xml, subject, config, 'correct it with virsh edit') };
}
