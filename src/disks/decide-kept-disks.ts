// Decides whether a restore on this node may leave some writable disks as they are. Pure.
//
// A restore gives this node the newest generation. That makes its copy of each kept disk the source of the next resync, and
// discards every failover journal. The node must therefore have the newest state already.
import { supersedingNode } from '../actions/superseded-restore.js';
import { arePeersAccountedFor, isNewer, mayHaveLostState } from '../fencing/promotion/compare-states.js';
import { decideCopies, type CopiesEvidence } from '../fencing/promotion/decide-copies.js';
import { isRestoring, type FencingConstraint } from '../pacemaker/fencing-constraint.js';
import type { DiskCopy } from '../state/disk-copies.js';
import { isNew } from '../state/durable-transition.js';
import type { UnfinishedRestore } from '../state/restore-marker.js';
import type { NamedDisk } from './configured-vm.js';
import { namesOf } from './select-disks.js';

export interface KeptDisk extends Pick<NamedDisk, 'name' | 'is_replicated'> {
  /** This node's record of a replicated disk. A disk that the guest has never used has none. */
  readonly copy: Pick<DiskCopy, 'state' | 'is_replaced' | 'is_rolled_back'> | undefined;
  /** The image is missing, or has changed since the engine closed it. */
  readonly has_changed: boolean;
}

export interface KeptEvidence extends CopiesEvidence {
  readonly kept: readonly KeptDisk[];
  readonly constraint: FencingConstraint | undefined;
  /** The interrupted restore on this node. */
  readonly unfinished: UnfinishedRestore | undefined;
  /** The operator has chosen this node's disks with `kemari force-boot`. */
  readonly is_forced: boolean;
  /** The nodes that report a failover journal. */
  readonly journals: readonly string[];
}

/** Returns why the kept disks could lose writes or be inconsistent, if they could. */
export function whyNotKept(evidence: KeptEvidence): string | undefined {
  return (
    whyPeerIsNewer(evidence) ??
    whyPartlyRestored(evidence) ??
    whyJournalIsPending(evidence) ??
    whyPeerIsUnknown(evidence) ??
    whyCopyIsDoubtful(evidence)
  );
}

function listOf({ kept }: KeptEvidence): string {
  return namesOf(kept).join(', ');
}

function whyPeerIsNewer(evidence: KeptEvidence): string | undefined {
  const { me, durable, peer_disks: peers, unfinished: restore, inconsistent = new Set<string>() } = evidence;
  const { generation } = durable;
  // Within one generation, the primary's copy may be ahead of the secondary's.
  const [newer] =
    [...peers].find(
      ([peer, state]) =>
        state &&
        (isNewer(state, durable, me) ||
          (state.generation === generation &&
            state.owner === peer &&
            state.sync !== 'outdated' &&
            durable.owner !== me)),
    ) ?? [];
  const node = newer ?? (restore && supersedingNode({ me, restore, generation, peers, inconsistent }));
  if (node === undefined) return undefined;
  return `only ${node} is known to have the newest state of ${listOf(evidence)}, which this restore keeps: run the command on ${node}`;
}

function whyPartlyRestored(evidence: KeptEvidence): string | undefined {
  const { kept, unfinished, constraint, durable } = evidence;
  if (unfinished) {
    const touched = namesOf(kept).filter((name) => !unfinished.kept.includes(name));
    if (touched.length === 0) return undefined;
    const options = touched.map((name) => `--disk ${name}`).join(' ');
    return `an interrupted restore may have overwritten a part of ${touched.join(', ')}: repeat that restore, or add ${options}`;
  }
  if (!constraint || !isRestoring(constraint) || constraint.generation < durable.generation) return undefined;
  return `a restore on ${constraint.owner} is running or was interrupted: complete it there, or restore all disks`;
}

function whyJournalIsPending({ resource, me, kept, durable, journals }: KeptEvidence): string | undefined {
  const shared = namesOf(kept.filter(({ is_replicated }) => !is_replicated));
  const [holder] = durable.journal === undefined ? journals : [me];
  if (holder === undefined || shared.length === 0) return undefined;
  return `${holder} has a failover journal with writes for ${shared.join(', ')}: wait for its merge, which kemari status ${resource} shows, and repeat the restore`;
}

function whyPeerIsUnknown(evidence: KeptEvidence): string | undefined {
  const { resource, me, durable, peer_disks: peers, constraint } = evidence;
  if (isChosen(evidence)) return undefined;
  const absent = [...peers].flatMap(([peer, state]) => (state ? [] : [peer]));
  const isClaimed =
    constraint !== undefined &&
    absent.includes(constraint.owner) &&
    constraint.generation >= durable.generation;
  if (!isClaimed && !isNew(durable) && arePeersAccountedFor(me, durable, peers)) return undefined;
  if (absent.length > 0)
    return `${absent.join(' and ')} may have newer data of ${listOf(evidence)}, which this restore keeps: start ${absent.join(' and ')}; if that is impossible, run kemari force-boot ${resource} here, and repeat the restore`;
  const stateless = [...peers.keys()].find((peer) => mayHaveLostState(peer, me, durable, peers)) ?? me;
  return `${stateless} has no record of the guest, so the newest copy of ${listOf(evidence)} is unknown: compare the nodes' disks; if ${me} has the data that you want to keep, run kemari force-boot ${resource} here, and repeat the restore`;
}

function whyCopyIsDoubtful(evidence: KeptEvidence): string | undefined {
  const { resource, clone, me, kept } = evidence;
  const replicated = kept.filter(({ is_replicated }) => is_replicated);
  if (replicated.length === 0) return undefined;
  const remedy = `run pcs resource enable ${clone}, follow kemari status ${resource} until the VM is protected, disable it, and repeat the restore on the node that ran the guest`;
  const inconsistent = replicated.find(({ copy }) => copy?.state === 'inconsistent');
  if (inconsistent) return `${inconsistent.name} on ${me} is inconsistent: ${remedy}`;
  if (isChosen(evidence)) return undefined;
  const doubtful = replicated.find((disk) => !isIntact(disk, evidence));
  if (doubtful) return `${doubtful.name} on ${me} is missing, or may have changed outside Kemari: ${remedy}`;
  const { is_behind, wait } = decideCopies(evidence);
  if (!is_behind && !wait) return undefined;
  return `${wait?.advice?.reason ?? `${me} lacks writes that another node has`}: ${remedy}`;
}

function isIntact({ name, copy, has_changed }: KeptDisk, { points }: KeptEvidence): boolean {
  if (!copy) return ![...points.values()].some(({ disks }) => namesOf(disks).includes(name));
  return !has_changed && copy.state !== 'damaged' && !copy.is_replaced && !copy.is_rolled_back;
}

/** Whether a forced boot or the interrupted restore has already made this node's disks the newest. */
function isChosen({ me, durable, unfinished, is_forced, constraint }: KeptEvidence): boolean {
  const isRepeated = unfinished?.generation === durable.generation && durable.owner === me;
  const isOverruled = constraint && constraint.owner !== me && constraint.generation >= durable.generation;
  return (is_forced || isRepeated) && isOverruled !== true;
}
