import type { EngineRole, EngineState } from '../engine/messages.js';
import { peerWithBetterNvram, type NvramEvidence } from './decide-nvram.js';
import type { DiskWord, DiskWords } from './disk-word.js';
import type { DurableState } from './durable-state.js';
import { isNew } from './durable-transition.js';

export interface ScoreEvidence extends NvramEvidence {
  readonly me: string;
  /** undefined: no engine, or it is lost. */
  readonly engine:
    | {
        readonly role: EngineRole;
        readonly state: EngineState;
        readonly swap_generation?: number | null;
        readonly half_copies?: boolean;
      }
    | undefined;
  readonly durable: DurableState;
  /** Of all other nodes that may have had the guest; undefined: that node is away, or has not spoken. */
  readonly peer_disks: DiskWords;
  /** The disk took the last write: a promotion begins with one. */
  readonly disk_writable: boolean;
  /** This host may be about to fail. */
  readonly host_trouble?: boolean;
  /** The guest may be booted where it was not last: what it keeps is on disks that all nodes reach. */
  readonly boot_elsewhere?: boolean;
  /** The copies of the disks that this node has for itself had nothing on them when it started. */
  readonly blank_disks?: boolean;
}

/** null: no score, so Pacemaker never promotes this node. */
export type Score = 10000 | 2000 | 1000 | 500 | 100 | 10 | 5 | null;

/** May this node be promoted, and how much rather than the other? Pure. */
export function decideScore(evidence: ScoreEvidence): Score {
  const score = scoreOf(evidence);
  // A guest that runs needs no write, and without its score Pacemaker would demote it.
  return evidence.engine?.role === 'primary' || evidence.disk_writable ? score : null;
}

function scoreOf(evidence: ScoreEvidence): Score {
  const { engine, host_trouble = false } = evidence;
  switch (engine?.state) {
    case undefined:
      return null;
    // A replica elsewhere has more than a guest on a host in trouble, and less if its own is in trouble, too.
    case 'protected':
      return host_trouble ? 500 : 10000;
    case 'solo':
    case 'syncing':
    case 'frozen':
      return 10000;
    case 'in-sync':
      // Whoever may have given it away has a replica at once, and waits for this node.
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

/**
 * Where any disk will do, whoever is lost is fenced before anybody is promoted, and the promote looks at that again
 * (`fencing/decide-promotion.ts`).
 */
function coldStartScore(evidence: ScoreEvidence): Score {
  const { me, durable, peer_disks, boot_elsewhere = false } = evidence;
  if (mayLackTheGuest(evidence) || peerWithBetterNvram(evidence) !== undefined) return null;
  // A copy in memory has what no disk has.
  const isThere = [...peer_disks.values()].some((one) => one?.role === 'primary' || one?.role === 'replica');
  if (isThere) return null;
  return newestDiskScore(me, durable, peer_disks) ?? (boot_elsewhere ? 5 : null);
}

/** No guest has ever run, and nothing is on the disks here: it may be on another node's, which would get this nothing. */
export function mayLackTheGuest({
  blank_disks = false,
  durable,
  peer_disks,
}: Pick<ScoreEvidence, 'blank_disks' | 'durable' | 'peer_disks'>): boolean {
  const isBlank = blank_disks && durable.sync === 'none';
  return isBlank && [...peer_disks.values()].some((one) => one?.sync !== 'blank');
}

/**
 * A cold start needs proof that no newer guest exists: all other disks are seen, or ours says it. Ours alone says it only
 * if there is one other node: of more, one may have had the word of another and begun a newer guest while we were away.
 */
function newestDiskScore(me: string, durable: DurableState, peers: DiskWords): Score {
  const iAmOwner = durable.owner === me;
  const isUnknown = [...peers].some(([peer, one]) => !one || mayHaveForgotten(peer, me, durable, peers));
  const mayBeAlone = peers.size === 1 && iAmOwner && (durable.sync === 'solo' || durable.sync === 'clean');
  if (isUnknown && !mayBeAlone) return null;
  const known = [...peers.values()].filter((one) => one !== undefined);
  // The same right elsewhere, where nobody would hear that this node has used it.
  const [[peer, disk] = []] = peers.size === 1 ? [...peers] : [];
  if (disk?.role === 'stopped' && disk.owner === peer && (disk.sync === 'solo' || disk.sync === 'clean'))
    return null;
  if (known.some((one) => isNewer(one, durable, me))) return null;
  const isNewest = known.every(({ generation }) => generation < durable.generation);
  return iAmOwner || isNewest ? 10 : 5;
}

/**
 * Whether a node has lost its memory, and may have had the guest after this one. One among several may as well have come with something on
 * its disks, and never run: it has not if this node's guest was the last one, or if another node remembers the same generation. Those two
 * had it together then, and who loses its replica begins a new one.
 */
export function mayHaveForgotten(peer: string, me: string, durable: DurableState, disks: DiskWords): boolean {
  if (disks.get(peer)?.sync !== 'unknown' || isNew(durable)) return false;
  if (disks.size === 1 || durable.owner === peer) return true;
  const wasLast = durable.owner === me && (durable.sync === 'solo' || durable.sync === 'clean');
  const isShared = [...disks.values()].some((one) => one?.generation === durable.generation);
  return !wasLast && !isShared;
}

/** Whether what another disk speaks of is newer than ours: also the guest that we have handed over, in the same generation. */
export function isNewer(other: DiskWord, { generation, sync, owner }: DurableState, me: string): boolean {
  if (other.generation !== generation) return other.generation > generation;
  return owner === me && sync === 'outdated' && other.sync !== 'outdated';
}
