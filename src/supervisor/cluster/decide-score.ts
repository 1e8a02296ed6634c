import { eraOf } from '../../common/era.js';
import type { EngineRole, EngineState } from '../../engine/messages.js';
import { peerWithBetterNvram, type NvramEvidence } from './decide-nvram.js';
import type { NodeState, NodeStates } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import { isNew } from '../../state/durable-transition.js';

/** The facts about the disks that generations do not cover. */
export interface BootEvidence {
  /** `kemari force-boot` has chosen this node, and the guest has not booted since. */
  readonly is_forced: boolean;
  /** This is the first start, and the nodes' disks have not been compared yet. */
  readonly is_uncompared: boolean;
  /** The peers whose data a first boot on this node would lose. */
  readonly rivals: readonly string[];
  /** The nodes with an unfinished resync or restore. Known only with boot_elsewhere. */
  readonly inconsistent: ReadonlySet<string>;
}

export interface ScoreEvidence extends NvramEvidence {
  readonly me: string;
  /** Undefined if there is no live engine. */
  readonly engine:
    | {
        readonly role: EngineRole;
        readonly state: EngineState;
        readonly swap_generation?: number | null;
        readonly half_copies?: boolean;
      }
    | undefined;
  readonly durable: DurableState;
  /** The state of every peer that may have run the guest. A value is undefined if the peer has published none. */
  readonly peer_disks: NodeStates;
  /** The last write of state.json succeeded. A promotion starts with such a write. */
  readonly disk_writable: boolean;
  /** This host may be about to fail. */
  readonly host_trouble?: boolean;
  /** Any node may boot the guest, because its disks are shared. */
  readonly boot_elsewhere?: boolean;
  /** This node's replicated disks were blank at start. */
  readonly blank_disks?: boolean;
  readonly boot?: BootEvidence;
}

/** null: this node must not be promoted. */
export type Score = 10000 | 2000 | 1000 | 500 | 100 | 10 | 5 | null;

/** Computes this node's promotion score. Pure. */
export function decideScore(evidence: ScoreEvidence): Score {
  const score = scoreOf(evidence);
  // A running guest needs no state write, and Pacemaker would demote it without a score.
  return evidence.engine?.role === 'primary' || evidence.disk_writable ? score : null;
}

export const BANNED = '-INFINITY';

/** Pacemaker's INFINITY. No constraint outweighs it, and a tie goes to the current node and the current role. */
const TOP_SCORE = '1000000';

/** Whether a stop of this instance would end the guest, because no replica is known to be usable. */
export function isSoleCopy(state: EngineState | undefined): boolean {
  return state === 'solo' || state === 'syncing' || state === 'frozen' || state === 'parked';
}

/**
 * The value of the score attribute, or null to delete it. Pure.
 *
 * A location constraint, such as that of a move, outweighs a missing score. Pacemaker would demote the running guest for
 * a promotion that must fail. Only -INFINITY overrides every constraint.
 * @param needsTopScore a constraint could outweigh the usual score of the guest's only copy
 */
export function scoreAttributeValue(
  score: Score,
  state: EngineState | undefined,
  needsTopScore = false,
): string | null {
  if (score !== null) return needsTopScore && isSoleCopy(state) ? TOP_SCORE : String(score);
  return state === undefined || state === 'ended' ? null : BANNED;
}

/** The score in a value of the score attribute, or null if the value does not offer a promotion. */
export function offeredScore(value: string | null): string | null {
  return value === BANNED ? null : value;
}

function scoreOf(evidence: ScoreEvidence): Score {
  const { engine, host_trouble = false } = evidence;
  switch (engine?.state) {
    case undefined:
      return null;
    // A primary with a host health warning ranks below a healthy secondary, but above a secondary with a warning.
    case 'protected':
      return host_trouble ? 500 : 10000;
    case 'solo':
    case 'syncing':
    case 'frozen':
      return 10000;
    case 'in-sync':
      // In a role reversal, the former primary may already be a secondary that waits for this node. Outrank it.
      if (typeof engine.swap_generation === 'number') return 2000;
      return host_trouble ? 100 : 1000;
    case 'handed-over':
      return 2000;
    case 'parked':
      return 1000;
    case 'ended':
    case 'receiving':
      return null;
    case 'empty':
      return engine.half_copies === true ? null : coldStartScore(evidence);
  }
}

/** With boot_elsewhere, Pacemaker fences lost nodes before any promote. `decideColdStart` verifies that. */
function coldStartScore(evidence: ScoreEvidence): Score {
  const { me, durable, peer_disks, boot, boot_elsewhere = false } = evidence;
  // A copy in memory is newer than any disk.
  const isThere = [...peer_disks.values()].some((one) => one?.role === 'primary' || one?.role === 'replica');
  if (isThere || restoringPeer(evidence) !== undefined) return null;
  if (boot?.is_forced)
    return [...peer_disks.values()].some((one) => one && isNewer(one, durable, me)) ? null : 10;
  if (boot && (boot.is_uncompared || boot.rivals.length > 0)) return null;
  if (mayLackTheGuest(evidence) || peerWithBetterNvram(evidence) !== undefined) return null;
  return newestDiskScore(me, durable, peer_disks) ?? (boot_elsewhere ? 5 : null);
}

/** Finds a peer whose unfinished restore has left the shared disks inconsistent. A later restore supersedes it. */
export function restoringPeer({
  durable,
  peer_disks,
  boot,
}: Pick<ScoreEvidence, 'durable' | 'peer_disks' | 'boot'>): string | undefined {
  const newest = Math.max(...[...peer_disks.values()].map((one) => one?.generation ?? 0));
  return [...peer_disks].find(
    ([peer, one]) =>
      boot?.inconsistent.has(peer) &&
      one?.sync === 'clean' &&
      one.generation === newest &&
      newest > durable.generation,
  )?.[0];
}

/**
 * Whether a boot from this node's blank disks could overwrite the guest's data on a peer.
 *
 * This also applies to a node that has run the guest but never had a replica. It may have booted its blank disk before
 * the operator set disk_mode=replicated.
 */
export function mayLackTheGuest({
  blank_disks = false,
  durable,
  peer_disks,
}: Pick<ScoreEvidence, 'blank_disks' | 'durable' | 'peer_disks'>): boolean {
  const peers = [...peer_disks.values()];
  const isBeforeFirstSync = durable.sync === 'none' || peers.every((one) => one?.generation === 0);
  return blank_disks && isBeforeFirstSync && peers.some((one) => one?.sync !== 'blank');
}

/**
 * A cold start requires proof that no newer guest exists. Either all peers have published their state, or the local
 * state proves it. The local state suffices only if a single peer is unknown. A newer generation on that peer alone
 * has a fencing constraint, and one with a replica is known to a second node. Two unknown peers may have started a
 * newer generation between them.
 */
function newestDiskScore(me: string, durable: DurableState, peers: NodeStates): Score {
  const iAmOwner = durable.owner === me;
  const unknown = [...peers].filter(([peer, one]) => !one || mayHaveLostState(peer, me, durable, peers));
  const isWitnessed = [...peers].every(
    ([peer, one]) => peer === unknown[0]?.[0] || (one && !mayHaveForgotten(one, me)),
  );
  const wasLast = iAmOwner && (durable.sync === 'solo' || durable.sync === 'clean');
  if (unknown.length > 0 && !(wasLast && unknown.length === 1 && isWitnessed)) return null;
  const known = [...peers.values()].filter((one) => one !== undefined);
  if (stoppedOwner(durable, peers) !== undefined) return null;
  if (known.some((one) => isNewer(one, durable, me))) return null;
  const isNewest = known.every(({ generation }) => generation < durable.generation);
  return iAmOwner || isNewest ? 10 : 5;
}

/**
 * Finds a stopped peer that may boot on its own, and would not learn that this node has done so. A forced boot has
 * accepted that risk. Among several peers, an older generation does not count, because a spare node keeps its state.
 */
export function stoppedOwner({ generation }: DurableState, peers: NodeStates): string | undefined {
  return [...peers].find(([peer, one]) => {
    if (one?.role !== 'stopped' || one.owner !== peer || (one.sync !== 'solo' && one.sync !== 'clean'))
      return false;
    return peers.size === 1 ? eraOf(one.generation) >= eraOf(generation) : one.generation >= generation;
  })?.[0];
}

/** Whether a peer may have forgotten a generation: it lost its state.json, or discarded a copy of another node. */
function mayHaveForgotten({ sync, generation, owner }: NodeState, me: string): boolean {
  return sync === 'unknown' || (generation === 0 && owner !== null && owner !== me);
}

/**
 * Whether a peer has lost its state.json and may have run the guest after this node.
 *
 * One of several peers may also have joined with disk data and never run the guest. That is the case if this node ran
 * it last, or if another node has the same generation. Those two nodes were then the pair, because a primary that
 * loses its replica starts a new generation.
 */
export function mayHaveLostState(
  peer: string,
  me: string,
  durable: DurableState,
  disks: NodeStates,
): boolean {
  if (disks.get(peer)?.sync !== 'unknown' || isNew(durable)) return false;
  if (disks.size === 1 || durable.owner === peer) return true;
  const wasLast = durable.owner === me && (durable.sync === 'solo' || durable.sync === 'clean');
  const isShared = [...disks.values()].some((one) => one?.generation === durable.generation);
  return !wasLast && !isShared;
}

/** Whether a peer's state is newer. After a switchover, the target is newer even within the same generation. */
export function isNewer(other: NodeState, { generation, sync, owner }: DurableState, me: string): boolean {
  if (other.generation !== generation) return other.generation > generation;
  return owner === me && sync === 'outdated' && other.sync !== 'outdated';
}
