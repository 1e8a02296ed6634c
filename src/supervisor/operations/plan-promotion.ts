import type { EngineStatus } from '../../engine/messages.js';
import { nvramRefusal, type NvramEvidence } from '../cluster/decide-nvram.js';
import type { NodeStates } from '../../state/attribute.js';
import {
  decideScore,
  isNewer,
  mayHaveLostState,
  mayLackTheGuest,
  restoringPeer,
  stoppedOwner,
  type BootEvidence,
} from '../cluster/decide-score.js';
import type { DurableState } from '../../state/durable-state.js';

export interface PromotionEvidence extends NvramEvidence {
  readonly resource: string;
  readonly me: string;
  readonly engine: EngineStatus;
  readonly durable: DurableState;
  readonly peer_disks: NodeStates;
  /** See [`ScoreEvidence`]. */
  readonly boot_elsewhere?: boolean;
  readonly blank_disks?: boolean;
  readonly boot?: BootEvidence;
}

/** A generation to start, and the replication state to persist with it. */
export interface NewGeneration {
  readonly generation: number;
  readonly sync: 'solo' | 'protected';
}

export type Promotion =
  | { readonly kind: 'already' }
  | ({ readonly kind: 'hot' | 'cold' } & NewGeneration)
  | { readonly kind: 'refuse'; readonly reason: string };

/**
 * Chooses the generation for resuming the local copy. It normally exceeds every generation known here. A role
 * reversal must use the generation that the former primary has prepared. Pure.
 * @returns undefined if the prepared generation has been superseded
 */
export function nextGeneration(
  { generation, swap_generation }: Pick<EngineStatus, 'generation' | 'swap_generation'>,
  durable: Pick<DurableState, 'generation'>,
): NewGeneration | undefined {
  if (swap_generation === null)
    return { generation: Math.max(durable.generation, generation) + 1, sync: 'solo' };
  // They are equal if an earlier attempt persisted the generation but did not reach the engine.
  return swap_generation >= durable.generation
    ? { generation: swap_generation, sync: 'protected' }
    : undefined;
}

/** Selects a hot promotion, a cold start or a refusal. Pure. */
export function decidePromotion(evidence: PromotionEvidence): Promotion {
  const { engine, durable, resource, me } = evidence;
  switch (engine.state) {
    case 'solo':
    case 'syncing':
    case 'protected':
    case 'frozen':
      return { kind: 'already' };
    case 'ended':
      return {
        kind: 'refuse',
        reason: `the guest of ${resource} has powered itself off on ${me}: stop the resource, then start it again`,
      };
    case 'in-sync':
    case 'handed-over':
    case 'parked': {
      const begun = nextGeneration(engine, durable);
      if (begun) return { kind: 'hot', ...begun };
      const reason = `switchover generation ${engine.swap_generation} is older than the state on ${me}: promote the former primary`;
      return { kind: 'refuse', reason };
    }
    case 'receiving': {
      const progress = engine.sync_progress ? ` (${engine.sync_progress.percent}%)` : '';
      return {
        kind: 'refuse',
        reason: `the replica on ${me} is not complete${progress}: wait for the initial sync, or start the former primary`,
      };
    }
    case 'empty':
      // The promotion's own write detects an unwritable state.json.
      return decideScore({ ...evidence, disk_writable: true }) === null
        ? { kind: 'refuse', reason: coldRefusal(evidence) }
        : { kind: 'cold', generation: newestGeneration(evidence) + 1, sync: 'solo' };
  }
}

/** The highest generation that this node or a peer reports. */
function newestGeneration({ engine, durable, peer_disks }: PromotionEvidence): number {
  const others = [...peer_disks.values()].map((disk) => disk?.generation ?? 0);
  return Math.max(durable.generation, engine.generation, ...others);
}

function coldRefusal(evidence: PromotionEvidence): string {
  const { resource, me, engine, durable, peer_disks, boot } = evidence;
  if (engine.half_copies)
    return `a disk on ${me} is inconsistent: boot ${resource} on the other node, or see docs/troubleshooting.md`;
  for (const [peer, disk] of peer_disks) {
    if (disk?.role === 'primary')
      return `${peer} runs the guest of ${resource}: demote it before you promote ${me}`;
  }
  for (const [peer, disk] of peer_disks) {
    if (disk?.role === 'replica')
      return `a cold start would discard the complete replica of ${resource} on ${peer}: promote ${peer}`;
  }
  const restoring = restoringPeer(evidence);
  if (restoring !== undefined)
    return `a restore of ${resource} on ${restoring} is running or was interrupted: complete kemari restore there`;
  const choose = `run kemari force-boot ${resource} on the node to keep`;
  const unclear = (whose: string) => `the disks on ${whose} may be newer: ${choose}`;
  for (const [peer, disk] of peer_disks) {
    if (!disk || !isNewer(disk, durable, me)) continue;
    return durable.sync === 'unknown'
      ? unclear(me)
      : `${peer} has newer state of ${resource}: promote ${peer} (generation ${disk.generation}, here ${durable.generation})`;
  }
  if (mayLackTheGuest(evidence)) {
    const others = [...peer_disks].filter(([, disk]) => disk?.sync !== 'blank').map(([peer]) => peer);
    const remedy = durable.sync === 'none' ? 'start it there first' : 'run kemari force-boot there';
    return `the local disks are blank, and ${others.join(' and ')} may have the guest's data: ${remedy}`;
  }
  if (boot?.is_uncompared) return `the disks of ${resource} have not been compared yet: see the log on ${me}`;
  if (boot && boot.rivals.length > 0)
    return `${boot.rivals.join(' and ')} may have data that ${me} lacks: see kemari status ${resource}`;
  const nvramReason = nvramRefusal(evidence, resource);
  if (nvramReason !== undefined) return nvramReason;
  const statelessPeer = [...peer_disks.keys()].find((peer) =>
    mayHaveLostState(peer, me, durable, peer_disks),
  );
  if (statelessPeer !== undefined) return unclear(statelessPeer);
  const stopped = stoppedOwner(durable, peer_disks);
  if (stopped !== undefined)
    return `${resource} is stopped on ${stopped}, which may boot it independently: start ${stopped}`;
  const unknown = [...peer_disks].filter(([, disk]) => !disk).map(([peer]) => peer);
  const away = unknown.join(' and ');
  const remedy = `start ${away}, or use kemari force-boot`;
  if (durable.sync === 'outdated' && durable.outdated_through >= durable.generation)
    return `the local replica is outdated since generation ${durable.outdated_through}: ${remedy}`;
  return `no replica, and an absent node may have newer state: ${remedy} (local state: generation ${durable.generation}, ${durable.sync})`;
}
