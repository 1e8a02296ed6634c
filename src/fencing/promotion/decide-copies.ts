// Decides whether the history of the copies lets this node boot the guest, and what the operator must do if not. Pure.
//
// Generations cannot order the copies in these cases: a snapshot may be from the present generation, a node that boots
// from one counts its generations a second time, and a replaced disk leaves state.json as it is.
import { eraOf } from '../../common/era.js';
import type { NodeState, NodeStates } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import { overlooksEra, type ForcedBoot } from '../../state/forced-boot.js';
import {
  areRelated,
  lacks,
  unsharedBoot,
  type DiskPoints,
  type SyncPoints,
} from '../../state/sync-points.js';
import { isNewer } from './compare-states.js';

export interface CopiesEvidence {
  readonly resource: string;
  /** The ID of the resource's clone. */
  readonly clone: string;
  readonly me: string;
  readonly durable: DurableState;
  readonly peer_disks: NodeStates;
  /** The points of all nodes that have some, including this one. */
  readonly points: ReadonlyMap<string, SyncPoints>;
  /** The replaced disk of each node that has one, including this one. */
  readonly replaced?: ReadonlyMap<string, string>;
  /** The nodes with an unfinished resync or restore. */
  readonly inconsistent?: ReadonlySet<string>;
  /** The operator accepts that another node boots without the writes of a lost one. */
  readonly boot_elsewhere?: boolean;
  /** The records of the forced boots, including that of this node. */
  readonly records?: readonly ForcedBoot[];
}

/** Why this node must not boot the guest. */
export interface CopiesWait {
  /** The reason for a refused promotion. */
  readonly refusal: string;
  /** Undefined if a peer with newer state gives the advice. */
  readonly advice: { readonly reason: string; readonly next_step: string } | undefined;
  /** The wait also applies to a node that `kemari force-boot` has chosen, because another one was chosen too. */
  readonly binds_forced?: boolean;
}

export interface CopiesDecision {
  /** This node lacks writes that a peer has shared, so its generation does not show which writes it has. */
  readonly is_behind: boolean;
  readonly wait: CopiesWait | undefined;
}

export function decideCopies(evidence: CopiesEvidence): CopiesDecision {
  const { me } = evidence;
  const rollbacks = findRollbacks(evidence);
  const rollback =
    rollbacks.find(({ kind }) => kind !== 'behind') ?? rollbacks.find(({ behind }) => behind === me);
  return {
    is_behind: rollbacks.some(({ kind, behind }) => kind === 'diverged' || behind === me),
    wait:
      waitForForcedBoots(evidence) ??
      (rollback && waitForRollback(evidence, rollback)) ??
      waitForReplacedDisk(evidence) ??
      waitForAbsentPeers(evidence),
  };
}

function seeStatus(resource: string, problem: string): string {
  return `${problem}: see kemari status ${resource}`;
}

function chooseEither(resource: string): string {
  return `save what you need from both copies; then, on the node whose data you want to keep, run: kemari force-boot ${resource}`;
}

/** The order of two eras says nothing if the later one began without knowledge of the earlier one. */
function waitForForcedBoots(evidence: CopiesEvidence): CopiesWait | undefined {
  const { resource, me, durable, peer_disks, records = [] } = evidence;
  const overlooks = (later: number, earlier: number): boolean =>
    records.some((record) => eraOf(record.generation) === eraOf(later) && overlooksEra(record, earlier));
  const own = durable.generation;
  const [peer] =
    [...peer_disks].find(
      ([, one]) => one && (overlooks(own, one.generation) || overlooks(one.generation, own)),
    ) ?? [];
  if (peer === undefined) return undefined;
  const reason = `the copies on ${[me, peer].sort().join(' and ')} were force-booted without knowledge of each other`;
  return {
    refusal: seeStatus(resource, reason),
    advice: { reason, next_step: chooseEither(resource) },
    binds_forced: true,
  };
}

/** The node `behind` lacks writes that the node `ahead` has shared. */
interface Rollback {
  /**
   * - `behind`: the node `ahead` may boot the guest.
   * - `choice`: the node `behind` may also have later writes.
   * - `diverged`: each node lacks writes that the other has shared.
   */
  readonly kind: 'behind' | 'choice' | 'diverged';
  readonly behind: string;
  readonly ahead: string;
}

interface Copy extends Pick<NodeState, 'generation' | 'owner' | 'sync'> {
  readonly node: string;
  readonly disks: readonly DiskPoints[];
}

/** Compares this node with each peer. */
function findRollbacks(evidence: CopiesEvidence): Rollback[] {
  const { me, durable, peer_disks, points } = evidence;
  const own = { ...durable, node: me, disks: points.get(me)?.disks ?? [] };
  return [...peer_disks].flatMap(([node, state]): Rollback | [] => {
    // Between eras, the operator has chosen in a forced boot.
    if (!state || eraOf(state.generation) !== eraOf(own.generation)) return [];
    const peer = { ...state, node, disks: points.get(node)?.disks ?? [] };
    const isOwnBehind = lacksWrites(own, peer);
    const isPeerBehind = lacksWrites(peer, own);
    if (isOwnBehind && isPeerBehind) return { kind: 'diverged', behind: me, ahead: node };
    if (isOwnBehind) return judgeRollback(own, peer, evidence) ?? [];
    return isPeerBehind ? (judgeRollback(peer, own, evidence) ?? []) : [];
  });
}

/** Each disk of `one`, with its copy on `other`. */
function relatedDisks(one: Copy, other: Copy): (readonly [DiskPoints, DiskPoints])[] {
  return one.disks.flatMap((disk) =>
    other.disks.filter((theirs) => areRelated(disk, theirs)).map((theirs) => [disk, theirs] as const),
  );
}

function lacksWrites(one: Copy, other: Copy): boolean {
  return relatedDisks(one, other).some(([disk, theirs]) => lacks(disk, theirs));
}

/** Whether `one` has booted the guest without `other`. An idle disk shares no point after a boot, so all must agree. */
function hasBootedAlone(one: Copy, other: Copy): boolean {
  return relatedDisks(one, other).every(([disk, theirs]) => {
    const boot = unsharedBoot(disk);
    return boot !== undefined && !theirs.boots.some(({ id }) => id === boot.id);
  });
}

function judgeRollback(
  behind: Copy,
  ahead: Copy,
  { peer_disks, boot_elsewhere = false }: CopiesEvidence,
): Rollback | undefined {
  const wasPrimary = peer_disks.size === 1 || ahead.owner === behind.node;
  // Release 0.8.0 records no boots, and a disk that has gone back in time without its bitmap loses them.
  const ranAlone = relatedDisks(behind, ahead).some(([{ boots }]) => boots.length === 0)
    ? wasPrimary && behind.owner === behind.node && behind.sync !== 'protected'
    : hasBootedAlone(behind, ahead);
  const hasRunSince = behind.generation > ahead.generation || ranAlone;
  // Any other node is a spare, which may simply have been away. With boot_elsewhere, the guest has continued without its writes.
  const isSpare = !wasPrimary && behind.generation < ahead.generation;
  if (isSpare && (!hasRunSince || boot_elsewhere)) return undefined;
  // The guest has continued without an outdated copy. Its images may have survived the rollback of the records.
  const needsChoice = hasRunSince || (wasPrimary && ahead.sync === 'outdated');
  return { kind: needsChoice ? 'choice' : 'behind', behind: behind.node, ahead: ahead.node };
}

function waitForRollback({ resource }: CopiesEvidence, { kind, behind, ahead }: Rollback): CopiesWait {
  if (kind === 'diverged') {
    const problem = `the copies on ${[behind, ahead].sort().join(' and ')} have diverged`;
    const reason = `${problem}: one has gone back in time, and each has writes that the other lacks`;
    return { refusal: seeStatus(resource, problem), advice: { reason, next_step: chooseEither(resource) } };
  }
  const problem = `${behind} has gone back in time, as after a return to a snapshot`;
  const reason = `${problem}, and lacks writes that ${ahead} has`;
  const advice =
    kind === 'choice'
      ? {
          reason: `${reason}; however, ${behind} has also run the guest without ${ahead}`,
          next_step: `save what you need from both copies; then run kemari force-boot ${resource} on ${behind} if its disks have later writes that you need; otherwise run on ${ahead}: kemari force-boot ${resource}`,
        }
      : {
          reason,
          next_step: `let ${resource} start on ${ahead}; if the guest does not boot there, run on ${ahead}: kemari force-boot ${resource}`,
        };
  return { refusal: seeStatus(resource, problem), advice };
}

function waitForReplacedDisk(evidence: CopiesEvidence): CopiesWait | undefined {
  const { resource, clone, me, durable, peer_disks, replaced } = evidence;
  const isOwn = replaced?.has(me) === true;
  if (isOwn && !hasIntactPeer(evidence)) return undefined;
  const node = isOwn ? me : findReplacedPeer(evidence);
  const disk = node === undefined ? undefined : replaced?.get(node);
  if (node === undefined || disk === undefined) return undefined;
  const problem = `${disk} on ${node} was replaced or modified outside Kemari`;
  const refusal = seeStatus(resource, isOwn ? problem : `${disk} on ${node} may be a new image`);
  // A newer node gives its own advice, but one with a replaced disk may have no instance.
  if (isOwn && [...peer_disks.values()].some((one) => one && isNewer(one, durable, me)))
    return { refusal, advice: undefined };
  const start =
    peer_disks.get(node)?.role === 'stopped'
      ? `end the standby or ban of ${node}, so that its instance checks the disk; then, `
      : '';
  const next_step = `${start}to keep that guest, put the previous disk back and run: pcs resource restart ${clone}; or run kemari force-boot ${resource} on the other node; or, to boot the new disk, run on ${node}: kemari force-boot ${resource}`;
  return { refusal, advice: { reason: `${problem}, and another node has the previous guest`, next_step } };
}

/**
 * Whether a peer still has the guest's previous disks. Only then does a replaced disk prevent a cold boot. Otherwise the
 * operator has moved or discarded every copy, and this node has the best one.
 */
function hasIntactPeer({ peer_disks, replaced, inconsistent }: CopiesEvidence): boolean {
  // A spare node without an instance does not report every replaced disk.
  const reporting = [...peer_disks].filter(([, state]) => peer_disks.size === 1 || state?.role !== 'stopped');
  return reporting.some(
    ([peer, state]) => (state?.generation ?? 0) > 0 && !replaced?.has(peer) && !inconsistent?.has(peer),
  );
}

/**
 * Finds a peer on which the operator may have put a new image. A boot from this node would bring the old guest back.
 * A blank replacement is inconsistent, and needs no choice.
 */
function findReplacedPeer({
  durable,
  peer_disks,
  replaced,
  inconsistent,
}: CopiesEvidence): string | undefined {
  return [...peer_disks].find(([node, state]) => {
    // Nothing withdraws the report of a stopped node, so it counts only if that node had the last replica or guest.
    const isObsolete = state?.role === 'stopped' && state.generation < Math.max(durable.generation - 1, 1);
    return replaced?.has(node) === true && !inconsistent?.has(node) && !isObsolete;
  })?.[0];
}

/** state.json may permit a boot without the peers, but it does not describe a disk that has gone back in time. */
function waitForAbsentPeers({ resource, me, peer_disks, points }: CopiesEvidence): CopiesWait | undefined {
  const disk = points.get(me)?.disks.find(({ is_rolled_back }) => is_rolled_back);
  const absent = [...peer_disks].flatMap(([peer, state]) => (state ? [] : [peer])).join(' and ');
  if (!disk || absent === '') return undefined;
  const problem = `${disk.name} on ${me} has gone back in time, as after a return to a snapshot`;
  return {
    refusal: seeStatus(resource, problem),
    advice: {
      reason: `${problem}, and ${absent} has not reported its state`,
      next_step: `start ${absent}, or read its log if it is online; if it is lost, or to boot the earlier data, run on ${me}: kemari force-boot ${resource}`,
    },
  };
}
