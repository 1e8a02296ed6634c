// Finds the steps for one VM in the transition that Pacemaker would start now. The result only permits a step. The proof
// for a promotion comes from `promotion/clearance.ts`. Pure.
import type { Simulation } from '../pacemaker/simulate.js';
import type { GraphAction, TransitionGraph } from '../pacemaker/transition-graph.js';

/** The local instance of a VM. */
export interface Instance {
  readonly resource: string;
  readonly clone: string;
  readonly node: string;
}

export interface ScheduledSteps {
  /** The fence actions that the VM waits for, and that can start now. */
  readonly fencings: readonly GraphAction[];
  /** The scheduler promotes the local instance, and nothing has to precede that. */
  readonly may_resume: boolean;
}

/** These actions of a VM and of its clone end the old guest or prepare another instance. */
const RECOVERY = ['demote', 'demoted', 'stop', 'stopped', 'start', 'running'];

export const isFencing = (action: GraphAction | undefined): action is GraphAction =>
  action?.kind === 'cluster' && action.operation === 'stonith' && action.meta('stonith_action') !== 'on';

export const isProbe = (action: GraphAction): boolean =>
  action.operation === 'monitor' && !Number(action.meta('interval'));

/** The actions that must complete before `last`. The search does not continue past an action that `isEnd` selects. */
export function actionsBefore(
  last: GraphAction,
  isEnd: (action: GraphAction) => boolean = () => false,
): (GraphAction | undefined)[] {
  // The loop also visits the actions that it adds.
  const found = new Set(last.inputs());
  for (const action of found) if (action && !isEnd(action)) for (const one of action.inputs()) found.add(one);
  return [...found];
}

export function localAction(
  { actions }: TransitionGraph,
  { resource, node }: Omit<Instance, 'clone'>,
  operation: string,
): GraphAction | undefined {
  return actions.find(
    (one) =>
      one.kind === 'resource' &&
      one.resource === resource &&
      one.node === node &&
      one.operation === operation,
  );
}

/** @param peer the node that has the other copy of the guest */
export function scheduledSteps(
  graph: TransitionGraph,
  instance: Instance,
  peer: string | undefined,
): ScheduledSteps {
  const promote = localAction(graph, instance, 'stop') ? undefined : localAction(graph, instance, 'promote');
  const goals = graph.actions.filter((one) => one === promote || (isFencing(one) && one.node === peer));
  const needed = [...new Set(goals.flatMap((goal) => [goal, ...actionsBefore(goal)]))].filter(isFencing);
  const fencings = needed.filter(
    (one) => one.node !== instance.node && actionsBefore(one).every((before) => before?.kind === 'pseudo'),
  );
  return { fencings, may_resume: promote !== undefined && isUnhindered(promote, instance) };
}

/**
 * Another resource that must stop before the old guest does not hold the promotion up. That guest is dead or silenced
 * already, as it is for the target of a switchover.
 */
function isUnhindered(promote: GraphAction, { resource, clone }: Instance): boolean {
  const isOwn = (action: GraphAction): boolean => action.resource === resource || action.resource === clone;
  const isRecovery = (action: GraphAction): boolean => isOwn(action) && RECOVERY.includes(action.operation);
  return (
    !actionsBefore(promote).some(isFencing) &&
    actionsBefore(promote, isRecovery).every((one) => one && (one.kind === 'pseudo' || isOwn(one)))
  );
}

/**
 * What becomes of the guest if the scheduler takes the Promoted role from the instance, and leaves that instance running.
 * @returns undefined if the scheduler does not do that
 */
export function scheduledDemotion(
  graph: TransitionGraph,
  instance: Omit<Instance, 'clone'>,
): 'move' | 'pause' | undefined {
  const has = (operation: string): boolean => localAction(graph, instance, operation) !== undefined;
  if (!has('demote') || has('stop') || has('promote')) return undefined;
  const isPromote = ({ kind, resource, operation }: GraphAction): boolean =>
    kind === 'resource' && resource === instance.resource && operation === 'promote';
  return graph.actions.some(isPromote) ? 'move' : 'pause';
}

/**
 * Whether the scheduler starts the instance again, and takes nothing away from it before that. The graph may lack the
 * stop, because a new DC repeats a stop that is still running.
 */
export function isPlainRestart(graph: TransitionGraph, instance: Omit<Instance, 'clone'>): boolean {
  const stop = localAction(graph, instance, 'stop');
  if (!localAction(graph, instance, 'start')) return false;
  // Such an action belongs to a resource that the VM is ordered after, for example its storage.
  return !graph.actions.some(
    (one) =>
      one.kind === 'resource' &&
      one.node === instance.node &&
      ['stop', 'demote'].includes(one.operation) &&
      stop !== undefined &&
      actionsBefore(one).includes(stop),
  );
}

/** What happens next to an instance that Pacemaker takes for stopped. No other resource may stop before Pacemaker has found it. */
export function decideKeptInstance(
  next: Simulation,
  { resource, node }: Omit<Instance, 'clone'>,
): 'wait' | 'probe' | 'found' {
  const local = next.actions.filter((one) => one.kind === 'resource' && one.node === node);
  if (local.some((one) => one.resource === resource && (isProbe(one) || one.operation === 'stop')))
    return 'wait';
  if (!localAction(next, { resource, node }, 'start'))
    return next.nodesOf(resource).includes(node) ? 'found' : 'probe';
  return local.some(({ operation }) => ['stop', 'demote'].includes(operation)) ? 'probe' : 'wait';
}
