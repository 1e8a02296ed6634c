import type { SupervisorParts } from '../cluster/parts.js';
import type { WitnessCoordinator } from '../witness/witness-coordinator.js';
import type { ResourceState } from '../instance/resource-state.js';

/** The parts that act on the instance. Promote, demote, stop and the fencing steps share them. */
export interface InstanceParts extends SupervisorParts {
  readonly state: ResourceState;
  readonly witness: WitnessCoordinator;
}
