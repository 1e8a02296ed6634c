// The instructions that kemari import prints for an accepted domain.
import { stat } from 'node:fs/promises';
import { shellWord } from '../common/shell-word.js';
import { attributeAt } from '../common/xml.js';
import { creationCommand, locationOf, privateCreationCommand } from '../config/disk-location.js';
import { isDrbdPath, nameOfSource } from '../domain/disk-source.js';
import type { Allowed } from '../domain/read-domain.js';
import { SECRETS_DIR } from '../domain/secret.js';
import type { Disk, Vm } from '../domain/vm.js';
import { readDiskFacts } from '../host/disk-facts.js';
import { isLocalFileSystem, isOnDrbd, mountContaining } from '../host/mounts.js';
import { cibConfiguration } from '../pacemaker/tools.js';
import type { Chain } from '../resolve/backing-chain.js';
import { NO_TUNING, tuningArguments, tuningRisks } from '../tune/missing-tuning.js';
import { tuningForNewVm } from './new-vm-tuning.js';

export interface Imported {
  readonly vm: Vm;
  readonly resource: string;
  readonly path: string;
  readonly allowed: Allowed;
  /** The base images of each disk, by target name. */
  readonly bases: ReadonlyMap<string, readonly string[]>;
  /** The secret files of the disks. */
  readonly secrets: readonly string[];
  /** libvirt deletes the state of a TPM together with the domain. */
  readonly hadTpm: boolean;
}

/** `local`: a writable image on a file system that the other node cannot share. */
type Storage = 'drbd' | 'local' | 'other';

const UNKNOWN_TUNING =
  'This host cannot read the cluster. If that is tuned, run kemari doctor afterwards: it names the settings that the VM lacks.';

export function defaultPath(name: string): string {
  return `/etc/kemari/${name}.xml`;
}

export function basesByDisk(chains: readonly Chain[]): Imported['bases'] {
  return new Map(chains.map(({ disk, bases }) => [attributeAt(disk, 'target', 'dev') ?? '', bases]));
}

async function storageOf({ source, read_only }: Disk): Promise<Storage> {
  if (source.kind !== 'local') return 'other';
  if (isDrbdPath(source.path) || (await isOnDrbd(source.path))) return 'drbd';
  const file = read_only ? undefined : await stat(source.path).catch(() => undefined);
  const isLocal = file?.isFile() === true && isLocalFileSystem((await mountContaining(source.path)).fstype);
  return isLocal ? 'local' : 'other';
}

async function blankImageAdvice(disk: Disk, path: string): Promise<string> {
  const facts = await readDiskFacts(locationOf(disk)).catch(() => undefined);
  return facts
    ? `Unless the other node has a copy, create a blank image there:\n  ${privateCreationCommand(disk, path, facts.bytes)}`
    : `On the other node, create a blank ${disk.format} image of the same virtual size at that path.`;
}

async function adviceFor(disk: Disk, storage: Storage): Promise<string> {
  const { source, encryption, backing } = disk;
  const name = nameOfSource(source);
  switch (storage) {
    case 'drbd':
      return `${name} is on DRBD, which Kemari replaces. The disk must be moved first: follow "From DRBD" in docs/migrating.md.`;
    case 'local':
      if (backing)
        return `${name} is on a local file system. After the shutdown, copy it to that path on the other node.`;
      if (encryption)
        return `${name} is on a local file system. On the other node, copy the secret and create a blank image of the same virtual size: ${creationCommand(disk, name, 'SIZE')}`;
      return `${name} is on a local file system. ${await blankImageAdvice(disk, name)}`;
    case 'other':
      return `Both nodes must reach the same disk at ${name}, or have a copy each (disk_mode=replicated).`;
  }
}

function leaveLibvirt({ name }: Vm, hadTpm: boolean): string[] {
  return [
    'Shut the VM down, and delete its VirtualDomain resource if it has one.',
    ...(hadTpm
      ? ['Wait until the VM is off. Otherwise libvirt deletes the TPM state despite --keep-tpm.']
      : []),
    'Undefine the libvirt domain on every node that has it, so that libvirt cannot start a second copy:',
    `  virsh undefine --keep-nvram${hadTpm ? ' --keep-tpm' : ''} ${shellWord(name)}`,
  ];
}

function leaveXen({ name }: Vm): string[] {
  return [
    'Both nodes need the same CPU model, the same release of Xen and the package kemari-xen.',
    'Shut the VM down, and delete its Xen or VirtualDomain resource if it has one.',
    'On every node, remove its file from /etc/xen/auto, so that xendomains cannot start a second copy.',
    'If libvirt defines the domain, undefine it on every node:',
    `  virsh -c xen:///system undefine ${shellWord(name)}`,
  ];
}

export async function nextSteps({
  vm,
  resource,
  path,
  allowed,
  bases,
  secrets,
  hadTpm,
}: Imported): Promise<string[]> {
  const disks = await Promise.all(vm.disks.map(async (disk) => ({ disk, storage: await storageOf(disk) })));
  const modes = disks
    .filter(({ disk, storage }) => storage !== 'other' && !disk.read_only)
    .map(({ disk }) => `${disk.name}:replicated`);
  // The host that runs the import need not be a cluster node.
  const cib = await cibConfiguration().catch(() => undefined);
  const tuning = cib
    ? await tuningForNewVm(cib, vm, resource, { config: path, disk_mode: modes.join(';') })
    : NO_TUNING;
  const parameters = [
    ...(path === defaultPath(resource) ? [] : [`config=${shellWord(path)}`]),
    ...(modes.length === 0 ? [] : [`disk_mode=${shellWord(modes.join(';'))}`]),
    ...(allowed.qemu_commandline === true ? ['allow_qemu_commandline=true'] : []),
    ...tuningArguments(tuning).map(shellWord),
  ];
  // A blank image has no base.
  const startsBlank = (name: string) =>
    disks.some(({ disk, storage }) => disk.name === name && storage === 'local' && !disk.backing);
  const files = new Set([
    vm.firmware,
    vm.kernel,
    vm.initrd,
    ...vm.cdroms.map(({ medium }) => medium),
    ...[...bases].flatMap(([name, paths]) => (startsBlank(name) ? [] : paths)),
  ]);
  const shortcut = `If libvirt on a cluster node has the VM, kemari adopt ${shellWord(vm.name)} takes the following steps for you. It accepts the options of import.`;
  return [
    ...(vm.xen ? [] : [shortcut]),
    ...(await Promise.all(disks.map(({ disk, storage }) => adviceFor(disk, storage)))),
    ...(vm.disks.some(({ source, read_only }) => source.kind === 'rbd' && !read_only)
      ? ["Both nodes need the rbd command (ceph-common). Without it, Ceph's lock delays a failover by 30 s."]
      : []),
    ...[...files].filter((file) => file !== undefined).map((file) => `Both nodes need an identical ${file}.`),
    ...(vm.tpm
      ? [
          `Both nodes need swtpm. The first start takes the TPM state from ${vm.tpm.libvirt_directory} on either node.`,
        ]
      : []),
    ...[vm.nvram?.path, vm.tpm?.libvirt_directory]
      .filter((store) => store !== undefined)
      .map(
        (store) =>
          `If the node that did not run the VM last has its own copy of ${store}, move that copy away.`,
      ),
    ...(cib ? tuningRisks(tuning) : [UNKNOWN_TUNING]),
    ...(vm.xen ? leaveXen(vm) : leaveLibvirt(vm, hadTpm)),
    'Then run:',
    `  scp -p ${shellWord(path)} root@OTHER-NODE:${shellWord(path)}`,
    ...(secrets.length === 0
      ? []
      : [
          `  ssh root@OTHER-NODE mkdir -p -m 700 ${SECRETS_DIR}`,
          `  scp -p ${secrets.join(' ')} root@OTHER-NODE:${SECRETS_DIR}/`,
        ]),
    `  ${['pcs resource create', resource, 'ocf:kemari:vm', ...parameters, 'promotable'].join(' ')}`,
  ];
}
