import { decideEligibility } from './decide-promotion.js';
import type { NodeEvidence } from './evidence.js';

export interface ScoreEvidence extends Omit<NodeEvidence, 'engine'> {
  /** Undefined if there is no live engine. */
  readonly engine: NodeEvidence['engine'] | undefined;
  /** The last write of state.json succeeded. A promotion starts with such a write. */
  readonly state_writable: boolean;
  /** This host may be about to fail. */
  readonly host_trouble?: boolean;
}

/** null: this node must not be promoted. */
export type Score = 10000 | 2000 | 1000 | 500 | 100 | 10 | 5 | null;

/** Ranks this node's eligibility for Pacemaker. Pure. */
export function decideScore(evidence: ScoreEvidence): Score {
  const { engine, state_writable, host_trouble = false } = evidence;
  // A running guest needs no state write, and Pacemaker would demote it without a score.
  if (!engine || (engine.role !== 'primary' && !state_writable)) return null;
  // The resource name appears only in the reason for a refusal.
  const eligibility = decideEligibility({ ...evidence, engine }, 'RESOURCE');
  switch (eligibility.kind) {
    case 'already':
      // A primary with a host health warning ranks below a healthy secondary, but above a secondary with a warning.
      return engine.state === 'protected' && host_trouble ? 500 : 10000;
    case 'hot':
      if (engine.state === 'parked') return 1000;
      // In a role reversal, the former primary may already be a secondary that waits for this node. Outrank it.
      if (engine.state === 'handed-over' || typeof engine.swap_generation === 'number') return 2000;
      return host_trouble ? 100 : 1000;
    case 'cold':
      return eligibility.is_preferred ? 10 : 5;
    case 'refuse':
      return null;
  }
}
