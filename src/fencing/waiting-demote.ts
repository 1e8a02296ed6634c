// What a demote that waits for a sync does next. It reads the transition that would follow the demote. Pure.
import { describeAction, type PendingAction } from '../pacemaker/pending-actions.js';
import type { Simulation } from '../pacemaker/simulate.js';
import type { GraphAction, TransitionGraph } from '../pacemaker/transition-graph.js';
import { actionsBefore, isFencing, isProbe, localAction, type Instance } from './scheduled-steps.js';

type LocalInstance = Omit<Instance, 'clone'>;

/** `demote`: give the wait up. `stay`: postpone the demote, because the move has been taken back. */
export type WaitStep = 'demote' | 'wait' | 'stay' | 'postpone';

/** The descriptions of the actions that wait for the demote. */
export interface HeldActions {
  /** These could start at once. */
  readonly ready: readonly string[];
  /** These run on other nodes, after the stop of a waiting guest. The maintenance frees some, such as a clone's start. */
  readonly gated: readonly string[];
}

export const NO_ACTIONS: HeldActions = { ready: [], gated: [] };

export interface WaitEvidence {
  readonly held: HeldActions;
  /** The gated actions that the last postponement has not freed. */
  readonly overdue: readonly string[];
  /** The guest has waited for a sync already. It then also waits while no other node keeps an instance. */
  readonly has_begun: boolean;
  /** Pacemaker 3 completes the join of a node only between transitions. */
  readonly is_joining: boolean;
  /** The transition of this demote may still be starting other actions. */
  readonly is_early: boolean;
}

export function heldActions(
  { actions }: TransitionGraph,
  { resource, node }: LocalInstance,
  pending: readonly PendingAction[],
): HeldActions {
  // The maintenance cancels the monitors of this node, so they are due again after each postponement.
  const isStep = (one: GraphAction | undefined): boolean =>
    one === undefined ||
    (one.kind === 'resource' &&
      !['cancel', 'notify'].includes(one.operation) &&
      (one.operation !== 'monitor' || one.node !== node || isProbe(one)));
  const runningAt = (one: GraphAction): string | undefined =>
    pending.find(
      (other) => other.resource === one.resource && other.node === one.node && other.operation !== 'monitor',
    )?.operation;
  // The running demote of another VM may wait for a sync too.
  const awaitsSync = (one: GraphAction | undefined): boolean =>
    one?.kind === 'resource' &&
    (runningAt(one) === 'demote' ||
      (one.resource === resource && (one.node === node || one.operation === 'promote')));
  const ready: GraphAction[] = [];
  const gated: GraphAction[] = [];
  for (const one of actions.filter(isStep)) {
    if (awaitsSync(one) || runningAt(one) !== undefined) continue;
    const before = actionsBefore(one).filter(isStep);
    if (before.length === 0) ready.push(one);
    else if (one.node !== node && before.some(awaitsSync)) gated.push(one);
  }
  const describe = (one: GraphAction): string => describeAction({ ...one, node: one.node ?? '' });
  return { ready: ready.map(describe), gated: gated.map(describe) };
}

/** Every other reason to leave the guest without a target may pass, such as a failure or a connectivity rule. */
function mustStopEverywhere(next: Simulation, resource: string): boolean {
  const isWanted = next.outcome.vms.some(({ id, disabled }) => id === resource && !disabled);
  return !isWanted || !next.outcome.quorate || next.isSiteStopped();
}

export function decideWaitingDemote(
  next: Simulation,
  { resource, node }: LocalInstance,
  { held, overdue, has_begun, is_joining, is_early }: WaitEvidence,
): WaitStep {
  const own = next.outcome.nodes.find(({ name }) => name === node);
  const does = (operation: string) => localAction(next, { resource, node }, operation) !== undefined;
  // A node that shuts down in maintenance would leave its guest behind.
  if (own?.shutdown) return 'demote';
  if (does('promote') && !does('stop')) return 'stay';
  // Pacemaker cannot act on this maintenance before the demote has ended.
  if (own?.maintenance) return 'postpone';
  const hasTarget = next.nodesOf(resource).some((one) => one !== node);
  if (!hasTarget && (!has_begun || mustStopEverywhere(next, resource))) return 'demote';
  if (next.actions.some((one) => one.operation === 'do_shutdown' || isFencing(one))) return 'postpone';
  const isHolding = is_joining || held.ready.length > 0 || held.gated.some((one) => !overdue.includes(one));
  return isHolding && !is_early ? 'postpone' : 'wait';
}
