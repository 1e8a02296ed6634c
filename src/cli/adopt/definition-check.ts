// Checks that libvirt would boot a definition from the storage that Kemari has used. The domain XML may have changed since
// the adoption, for example because a disk was moved.
import { attributeAt, find, findAll, type Element } from '../../common/xml.js';
import { readConfigFile } from '../../config/read-config.js';
import { parseDomain } from '../../domain/read-domain.js';
import { hostProbes } from '../../host/probes.js';
import { resolveForImport } from '../../resolve/resolve-domain.js';
import type { ChangedMedia } from '../../state/changed-media.js';
import { findChanges } from './domain-differences.js';
import { missingInLibvirt } from './libvirt-needs.js';
import type { DefinitionChanges } from './release-advice.js';
import type { Refusal } from './step.js';
import { dumpDomain } from './virsh.js';

function place(source: Element | undefined): string {
  return [source, ...(source ? findAll(source, 'host') : [])]
    .flatMap((one) =>
      ['file', 'dev', 'path', 'protocol', 'name', 'port'].flatMap((key) => one?.attributes.get(key) ?? []),
    )
    .join(' ');
}

/** Where a resolved domain keeps the guest's state, by the name of the part. Pure. */
export function storageOf(domain: Element): Map<string, string> {
  const disks = findAll(domain, 'devices/disk')
    .filter(
      (disk) => !['cdrom', 'floppy'].includes(disk.attributes.get('device') ?? '') && !find(disk, 'readonly'),
    )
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

/** libvirt would write to storage that differs from Kemari's, or that another VM may have by now. Pure. */
export function compareStorage(defined: Element, used: Element): string[] {
  const ours = storageOf(defined);
  const kemari = storageOf(used);
  return [
    ...[...kemari]
      .filter(([part, place]) => ours.get(part) !== place)
      .map(([part, place]) => `does not have the ${part} that Kemari uses, ${place}`),
    ...[...ours]
      .filter(([part]) => part.startsWith('disk ') && !kemari.has(part))
      .map(
        ([part, place]) =>
          `has the writable ${part}, ${place}, which Kemari no longer uses and another VM may own`,
      ),
  ];
}

async function resolve(xml: string, subject: string) {
  const document = parseDomain(xml, subject);
  const choices = { allowed: { qemu_commandline: true }, bridges: [], drop: [] };
  const { chains } = await resolveForImport(document, choices, hostProbes());
  return { document, chains };
}

/**
 * Edits the domain, so that its drives have the media that `kemari media` has put there.
 * @returns the targets of those drives
 */
function applyMedia(domain: Element, media: ChangedMedia): string[] {
  const changed: string[] = [];
  for (const drive of findAll(domain, 'devices/disk')) {
    const target = attributeAt(drive, 'target', 'dev') ?? '';
    const change = media[target];
    if (change?.replaces !== place(find(drive, 'source'))) continue;
    find(drive, 'source')?.remove();
    if (change.medium !== null) drive.addChild('source').setAttribute('file', change.medium);
    changed.push(target);
  }
  return changed;
}

/** The VM as Kemari runs it. */
export interface CurrentVm {
  readonly config: string;
  readonly media: ChangedMedia;
}

export interface DefinitionCheck extends Refusal, Pick<DefinitionChanges, 'changes' | 'changed_drives'> {
  readonly name: string;
}

/** @param remedy how to correct the definition */
async function compare(
  xml: string,
  subject: string,
  { config, media }: CurrentVm,
  remedy: string,
): Promise<Omit<DefinitionCheck, 'name'>> {
  const missing = await missingInLibvirt(parseDomain(xml, subject).root);
  // Without its pool, a volume would also look like another disk.
  if (missing.length > 0)
    return { reasons: missing.map((what) => `${subject} needs ${what}`), changes: [], changed_drives: [] };
  const [{ document, chains }, used] = await Promise.all([
    resolve(xml, subject),
    resolve(await readConfigFile(config), config),
  ]);
  const reasons = compareStorage(document.root, used.document.root).map(
    (why) => `${subject} ${why}: ${remedy}`,
  );
  // The blank image of a replica has no base. libvirt would let the old base show through its holes.
  if (chains.some(({ difference }) => difference))
    reasons.push(`${subject} has a <backingStore> that differs from the image on this node: ${remedy}`);
  reasons.push(...chains.flatMap((chain) => chain.missing ?? []));
  const changed_drives = applyMedia(used.document.root, media);
  return { reasons, changed_drives, changes: findChanges(used.document.root, document.root) };
}

/**
 * Call this only while libvirt does not have the VM.
 * @param alternative the file that `--definition` can name instead
 * @throws AgentError if a file is unreadable, or libvirt does not answer
 */
export async function checkDefinition(
  path: string,
  current: CurrentVm,
  alternative: string | undefined,
): Promise<DefinitionCheck> {
  const xml = await readConfigFile(path);
  const name = find(parseDomain(xml, path).root, 'name')?.text ?? '';
  const remedy = alternative === undefined ? 'correct it' : `correct it, or add --definition ${alternative}`;
  const check = await compare(xml, path, current, remedy);
  const namesake =
    (await dumpDomain(name)) === undefined
      ? []
      : [`libvirt has another domain with the name ${name}: rename it with virsh domrename`];
  return { ...check, name, reasons: [...check.reasons, ...namesake] };
}

/** Checks a domain that libvirt already has. @throws AgentError as {@link checkDefinition} does */
export async function checkDefinedDomain(name: string, current: CurrentVm): Promise<DefinitionCheck> {
  const xml = (await dumpDomain(name)) ?? '';
  return { name, ...(await compare(xml, `libvirt's domain ${name}`, current, 'correct it with virsh edit')) };
}
