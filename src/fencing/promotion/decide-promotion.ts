// A promotion has two stages. `decidePromotion` judges the local copy against the states that the peers have published.
// `clearance.ts` then verifies in the CIB that no other node runs the guest. The promotion score follows from the first
// stage.
import type { EngineStatus } from '../../engine/messages.js';
import type { DurableState } from '../../state/durable-state.js';
import { decideColdEligibility, type ColdEligibility } from './cold-start.js';
import type { NodeEvidence } from './evidence.js';

/** `already`: the guest runs here. `hot`: it can resume from memory. `cold`: it can boot from the local disks. */
export type Eligibility = { readonly kind: 'already' } | { readonly kind: 'hot' } | ColdEligibility;

/** Decides whether this node is eligible for promotion, and why not. Pure. */
export function decideEligibility(evidence: NodeEvidence, resource: string): Eligibility {
  const { engine, me } = evidence;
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
    case 'parked':
      return { kind: 'hot' };
    case 'receiving': {
      const progress = engine.sync_progress ? ` (${engine.sync_progress.percent}%)` : '';
      return {
        kind: 'refuse',
        reason: `the replica on ${me} is not complete${progress}: wait for the initial sync, or start the former primary`,
      };
    }
    case 'empty':
      if (evidence.durable.journal === undefined) return decideColdEligibility(evidence, resource);
      return {
        kind: 'refuse',
        reason: `${me} has not merged its failover journal yet: see kemari status ${resource}`,
      };
  }
}

export interface PromotionEvidence extends NodeEvidence {
  readonly resource: string;
  readonly engine: NodeEvidence['engine'] & Pick<EngineStatus, 'generation' | 'swap_generation'>;
}

/** A generation to start, and the replication state to persist with it. */
export interface NewGeneration {
  readonly generation: number;
  readonly sync: 'solo' | 'protected';
  /** The generation of a primary that is not fenced yet. This node must never acknowledge its checkpoints again. */
  readonly outdated_through?: number;
  /** See `DurableState`. */
  readonly journal?: number | undefined;
}

export type Promotion =
  | { readonly kind: 'already' }
  | ({ readonly kind: 'hot' | 'cold' } & NewGeneration)
  | { readonly kind: 'refuse'; readonly reason: string };

/** Selects a hot promotion, a cold boot or a refusal, and the generation to start. Pure. */
export function decidePromotion(evidence: PromotionEvidence): Promotion {
  const { engine, durable, resource, me } = evidence;
  const eligibility = decideEligibility(evidence, resource);
  if (eligibility.kind === 'cold')
    return { kind: 'cold', generation: newestGeneration(evidence) + 1, sync: 'solo' };
  if (eligibility.kind !== 'hot') return eligibility;
  const begun = nextGeneration(engine, durable);
  if (begun) return { kind: 'hot', ...begun };
  const reason = `switchover generation ${engine.swap_generation} is older than the state on ${me}: promote the former primary`;
  return { kind: 'refuse', reason };
}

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

/** The highest generation that this node or a peer reports. */
function newestGeneration({ engine, durable, peer_disks }: PromotionEvidence): number {
  const others = [...peer_disks.values()].map((disk) => disk?.generation ?? 0);
  return Math.max(durable.generation, engine.generation, ...others);
}
