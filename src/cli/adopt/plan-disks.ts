// Decides which disks of an adopted VM are shared, and which blank images the other nodes need. Pure.
import { shellWord } from '../../common/shell-word.js';
import { privateCreationCommand } from '../../config/disk-location.js';
import { nameOfSource } from '../../domain/disk-source.js';
import type { Disk } from '../../domain/vm.js';
import type { Demand } from './plan-space.js';
import type { AdoptReport, DiskReport } from './report.js';
import type { Step } from './step.js';

export type DiskMode = 'auto' | 'shared' | 'replicated';

export interface DiskPlan {
  /** The writable disks, by target name. `auto` is shared storage that Kemari can verify. */
  readonly modes: ReadonlyMap<string, DiskMode>;
  /** The disks whose mode the operator must give. */
  readonly unknown: readonly Disk[];
  readonly steps: readonly Step[];
  /** The space that the replicas need. */
  readonly demands: readonly Demand[];
  readonly reasons: readonly string[];
}

export interface DiskEvidence {
  readonly disks: readonly Disk[];
  readonly own: AdoptReport;
  readonly others: readonly AdoptReport[];
  /** The operator's choice for a disk. */
  readonly chosen: (disk: string) => DiskMode;
  /** The disks that `--disk-mode` names. */
  readonly named: readonly string[];
  /** See {@link exclusiveMounts}. */
  readonly exclusive_mounts: readonly string[];
}

type Found = NonNullable<DiskReport['found']>;
type Peer = DiskReport & { readonly node: string };

/** A new image occupies less. `is_blank` covers only the start of a disk. */
const NEW_IMAGE_BYTES = 2 ** 20;

const SINGLE_STEPS = 'follow "The single steps" in docs/migrating.md';

export function planDisks(evidence: DiskEvidence): DiskPlan {
  const { disks, own, others, chosen, named, exclusive_mounts } = evidence;
  const [modes, unknown, steps, reasons] = [
    new Map<string, DiskMode>(),
    [] as Disk[],
    [] as Step[],
    [] as string[],
  ];
  const demands: Demand[] = [];
  for (const name of named)
    if (!disks.some((disk) => disk.name === name && !disk.read_only))
      reasons.push(`--disk-mode names ${name}, which is no writable disk of the VM: remove it`);
  for (const disk of disks.filter(({ read_only }) => !read_only)) {
    const [path, here, choice] = [nameOfSource(disk.source), own.host.disks[disk.name], chosen(disk.name)];
    const refuse = (why: string) => reasons.push(`disk ${disk.name}: ${path} ${why}`);
    if (!here) {
      if (choice === 'replicated')
        refuse(`is a network source, which adopt cannot replicate: ${SINGLE_STEPS}`);
      else if (choice === 'auto' && /\/\/(?:localhost|127\.[\d.]+|\[::1\]):/.test(path)) unknown.push(disk);
      else modes.set(disk.name, choice);
      continue;
    }
    const { found } = here;
    if (!found) refuse(`does not exist on ${own.node}: check that its storage is mounted`);
    else if (found.is_on_drbd) refuse('is on DRBD: follow "From DRBD" in docs/migrating.md');
    else if (exclusive_mounts.includes(here.mount))
      refuse(`is on ${here.mount}, which Pacemaker mounts on one node at a time: move it to other storage`);
    else {
      const peers = others.flatMap(({ node, host }) => {
        const report = host.disks[disk.name];
        return report ? [{ ...report, node }] : [];
      });
      const mode = choice === 'auto' ? detectMode(here, found, peers) : choice;
      if (mode === undefined) unknown.push(disk);
      else if (mode === 'replicated' && (disk.encryption ?? disk.backing))
        refuse(`needs a secret, so adopt cannot create its blank copy: ${SINGLE_STEPS}`);
      else {
        modes.set(disk.name, mode);
        for (const peer of peers) {
          const why = mode === 'replicated' ? whyNoReplica(found, peer) : whyNotShared(found, peer);
          if (why !== undefined) refuse(why);
          if (why !== undefined || mode !== 'replicated') continue;
          if (!peer.found) steps.push(createBlank(disk, found.bytes, peer.node));
          if (peer.found?.is_file === false) continue;
          const bytes = found.copy_bytes - (peer.found?.allocated_bytes ?? 0);
          demands.push({ what: `disk ${disk.name}: ${path}`, node: peer.node, place: peer, bytes });
        }
      }
    }
  }
  const replicated = [...modes].filter(([, mode]) => mode === 'replicated').map(([name]) => name);
  // Kemari could not tell which node has the data, and might boot the guest from the new images.
  if (replicated.length > 0 && replicated.every((name) => own.host.disks[name]?.found?.is_blank))
    reasons.push(
      `disk ${replicated.join(', ')}: the first MiB is zero, so the disk counts as blank: give it a partition table`,
    );
  if (unknown.length === 0) reasons.push(...others.flatMap((peer) => storesWithData(peer, modes)));
  return { modes, unknown, steps, demands, reasons };
}

/**
 * The first boot would select one node's UEFI variables and TPM state, and the initial sync would overwrite the others.
 * A store beside a shared disk is the same file on all nodes.
 */
function storesWithData({ node, host }: AdoptReport, modes: DiskPlan['modes']): string[] {
  const shared = [...modes]
    .filter(([, mode]) => mode !== 'replicated')
    .map(([name]) => host.disks[name]?.mount);
  return host.stores
    .filter(({ mount }) => !shared.includes(mount))
    .map(
      ({ path }) =>
        `${path} has data on ${node}, and adopt overwrites no data: move it away there, or move it to this node if the guest last ran there`,
    );
}

function isSameStorage({ identity }: Found, peer: Peer): boolean {
  return identity !== null && identity === peer.found?.identity;
}

function detectMode(here: DiskReport, found: Found, peers: readonly Peer[]): DiskMode | undefined {
  if (peers.every((peer) => isSameStorage(found, peer))) return 'auto';
  const isLocal = [here, ...peers].every((one) => one.is_local && one.found?.is_file !== false);
  return isLocal ? 'replicated' : undefined;
}

function whyNotShared(own: Found, { node, found }: Peer): string | undefined {
  if (!found) return `does not exist on ${node}: attach the shared storage there`;
  // The engine's handshake compares the same identities. It cannot tell two devices without one apart.
  return found.identity === own.identity && found.bytes === own.bytes && found.is_blank === own.is_blank
    ? undefined
    : `is another disk on ${node}: attach the shared storage there, or use --disk-mode replicated`;
}

function whyNoReplica(own: Found, peer: Peer): string | undefined {
  const { node, found } = peer;
  const size = `a blank disk of ${own.bytes} bytes`;
  if (!found) return own.is_file ? undefined : `does not exist on ${node}: create ${size} there`;
  if (isSameStorage(own, peer)) return `is the same storage on ${node}: omit --disk-mode`;
  if (!found.is_blank || (found.is_file && found.allocated_bytes > NEW_IMAGE_BYTES))
    return `has data on ${node}, and adopt overwrites no data: if that is an outdated copy and no other VM uses it, ${found.is_file ? 'move it away' : 'zero its first MiB'}`;
  return found.bytes === own.bytes ? undefined : `has another size on ${node}: replace it with ${size}`;
}

/** An image that is cut short would count as data, so it gets its name only when it is complete. */
function createBlank(disk: Disk, bytes: number, node: string): Step {
  const path = nameOfSource(disk.source);
  const part = `${path}.new-blank`;
  const command = `${privateCreationCommand(disk, part, bytes)} && mv -n ${shellWord(part)} ${shellWord(path)}`;
  return { node, kind: 'run', command };
}
