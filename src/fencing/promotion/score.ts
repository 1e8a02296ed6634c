import { PLACEMENT_SCORE } from '../../common/placement-score.js';
import { isNewer } from './compare-states.js';
import { decideEligibility } from './decide-promotion.js';
import type { NodeEvidence } from './evidence.js';

/**
 * What the guest's network asks of a node that has a live sync link. `yield` and `force`: this primary has lost a network
 * that the secondary has, and a constraint does not or does outweigh a low score. `refuse`: this secondary has lost one.
 */
export type NetworkStance = 'none' | 'yield' | 'force' | 'refuse';

/** A replica without any known problem, and a primary that ranks below it. */
export const READY_SCORE = 1000;
export const YIELDING_SCORE = 500;

export interface ScoreEvidence extends Omit<NodeEvidence, 'engine'> {
  /** Undefined if there is no live engine. */
  readonly engine: NodeEvidence['engine'] | undefined;
  /** The last write of state.json succeeded. A promotion starts with such a write. */
  readonly state_writable: boolean;
  /** This host may be about to fail. */
  readonly host_trouble?: boolean;
  readonly network?: NetworkStance;
  /** A promote would only wait for another node. */
  readonly is_blocked?: boolean;
}

/** null: this node must not be promoted. */
export type Score = 10000 | 2000 | 1000 | 910 | 900 | 500 | 100 | 10 | 5 | null;

/** Ranks this node's eligibility for Pacemaker. Pure. */
export function decideScore(evidence: ScoreEvidence): Score {
  const { engine, state_writable, host_trouble = false, network = 'none' } = evidence;
  // A running guest needs no state write, and Pacemaker would demote it without a score.
  if (!engine || (engine.role !== 'primary' && (!state_writable || evidence.is_blocked))) return null;
  // The resource name appears only in the reason for a refusal.
  const eligibility = decideEligibility({ ...evidence, engine }, 'RESOURCE');
  switch (eligibility.kind) {
    case 'already':
      if (engine.state !== 'protected') return 10000;
      if (network === 'force') return null;
      // A primary with a problem ranks below a healthy secondary, but above a secondary with a warning.
      return host_trouble || network === 'yield' ? YIELDING_SCORE : 10000;
    case 'hot':
      if (engine.state === 'parked') return 1000;
      // In a role reversal, the former primary may already be a secondary that waits for this node. Outrank it.
      if (engine.state === 'handed-over' || typeof engine.swap_generation === 'number') return 2000;
      if (network === 'refuse') return null;
      return host_trouble ? 100 : READY_SCORE;
    case 'cold':
      return coldScore(evidence, eligibility.is_preferred);
    case 'refuse':
      return null;
  }
}

/**
 * With more than two nodes, a stopped node may ask for an instance. If it outranked this node, Pacemaker would move this
 * instance there. This node would then ask in turn, and the guest would never boot.
 */
function coldScore({ me, durable, peer_disks }: ScoreEvidence, is_preferred: boolean): Score {
  if (peer_disks.size < 2) return is_preferred ? 10 : 5;
  if (is_preferred) return 910;
  const running = [...peer_disks.values()].filter((one) => one?.role === 'secondary');
  return running.some((one) => one && isNewer(one, durable, me)) ? 5 : PLACEMENT_SCORE;
}
