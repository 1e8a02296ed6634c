import type { EngineStatus } from '../engine/messages.js';
import { nvramRefusal, type NvramEvidence } from './decide-nvram.js';
import type { DiskWords } from './disk-word.js';
import { decideScore, isNewer, mayHaveForgotten, mayLackTheGuest } from './decide-score.js';
import type { DurableState } from './durable-state.js';

export interface PromotionEvidence extends NvramEvidence {
  readonly resource: string;
  readonly me: string;
  readonly engine: EngineStatus;
  readonly durable: DurableState;
  readonly peer_disks: DiskWords;
  /** See [`ScoreEvidence`]. */
  readonly boot_elsewhere?: boolean;
  readonly blank_disks?: boolean;
}

/** `sync`: what the disk says from then on. */
export interface Begun {
  readonly generation: number;
  readonly sync: 'solo' | 'protected';
}

export type Promotion =
  | { readonly kind: 'already' }
  | ({ readonly kind: 'hot' | 'cold' } & Begun)
  | { readonly kind: 'refuse'; readonly reason: string };

/**
 * What begins with the copy that is here. Pure. Above every generation that was ever seen here; of a guest whose former node keeps a
 * replica that node has asked before, and has prepared for just that one.
 * @returns undefined: it has been used since
 */
export function nextGeneration(
  { generation, swap_generation }: Pick<EngineStatus, 'generation' | 'swap_generation'>,
  durable: Pick<DurableState, 'generation'>,
): Begun | undefined {
  if (swap_generation === null)
    return { generation: Math.max(durable.generation, generation) + 1, sync: 'solo' };
  // The same: written here, and its engine was never told.
  return swap_generation >= durable.generation
    ? { generation: swap_generation, sync: 'protected' }
    : undefined;
}

/** How to promote, or the sentence that says why not. Pure. */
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
      const reason = `generation ${durable.generation} has begun on ${me} since the guest of ${resource} was handed over for generation ${engine.swap_generation}: promote the node that it came from`;
      return { kind: 'refuse', reason };
    }
    case 'receiving': {
      const progress = engine.sync_progress ? ` (${engine.sync_progress.percent}%)` : '';
      return {
        kind: 'refuse',
        reason: `the replica on ${me} is not complete${progress}: promoting it would start a broken guest`,
      };
    }
    case 'empty':
      // Whether the disk takes a write is seen when it is written to.
      return decideScore({ ...evidence, disk_writable: true }) === null
        ? { kind: 'refuse', reason: coldRefusal(evidence) }
        : { kind: 'cold', generation: newestGeneration(evidence) + 1, sync: 'solo' };
  }
}

/** That anybody here has heard of. */
function newestGeneration({ engine, durable, peer_disks }: PromotionEvidence): number {
  const others = [...peer_disks.values()].map((disk) => disk?.generation ?? 0);
  return Math.max(durable.generation, engine.generation, ...others);
}

function coldRefusal(evidence: PromotionEvidence): string {
  const { resource, me, engine, durable, peer_disks } = evidence;
  if (engine.half_copies)
    return `a disk of ${resource} on ${me} is no whole copy: the guest is booted where there is one. If it is not, see docs/troubleshooting.md`;
  for (const [peer, disk] of peer_disks) {
    if (disk?.role === 'primary')
      return `${peer} runs the guest of ${resource}: a cold start on ${me} would make a second one`;
  }
  for (const [peer, disk] of peer_disks) {
    if (disk?.role === 'replica')
      return `${peer} has a complete replica of the guest of ${resource}: promote ${peer}, a cold start on ${me} would lose it`;
  }
  const unclear = (whose: string, than: string) =>
    `nothing tells whether the disks of ${resource} on ${whose} are newer than those on ${than}: see docs/troubleshooting.md`;
  for (const [peer, disk] of peer_disks) {
    if (!disk || !isNewer(disk, durable, me)) continue;
    return durable.sync === 'unknown'
      ? unclear(me, peer)
      : `${peer} has the newer guest of ${resource} (generation ${disk.generation}, here ${durable.generation}): promote ${peer}`;
  }
  if (mayLackTheGuest(evidence)) {
    const others = [...peer_disks].filter(([, disk]) => disk?.sync !== 'blank').map(([peer]) => peer);
    return `nothing is on the disks of ${resource} on ${me}, and something may be on those of ${others.join(' and ')}: start it there first`;
  }
  const nvramReason = nvramRefusal(evidence, resource, me);
  if (nvramReason !== undefined) return nvramReason;
  const stranger = [...peer_disks.keys()].find((peer) => mayHaveForgotten(peer, me, durable, peer_disks));
  if (stranger !== undefined) return unclear(stranger, me);
  const [[stopped, disk] = []] = [...peer_disks];
  if (peer_disks.size === 1 && disk && stopped !== undefined)
    return `${stopped}, where ${resource} is stopped, may boot the same guest on its own: start ${stopped}`;
  const unknown = [...peer_disks].filter(([, disk]) => !disk).map(([peer]) => peer);
  const away = unknown.join(' and ');
  if (durable.sync === 'outdated' && durable.outdated_through >= durable.generation)
    return `the replica of ${resource} on ${me} is outdated since generation ${durable.outdated_through}: the guest went on without it. Start ${away}`;
  return `${me} has no replica of ${resource} and cannot prove that its own state (generation ${durable.generation}, ${durable.sync}) is the newest while ${away} ${unknown.length > 1 ? 'are' : 'is'} away: start ${away}`;
}
