// Finds the settings with which Pacemaker would end a healthy guest, and against which the agent has no defence. Pure.
import { descendants, type Element } from '../common/xml.js';
import { isYes } from './cib.js';
import {
  colocationsOf,
  preferencesOf,
  restartOrdersOf,
  type Colocation,
  type Dependency,
} from './constraints.js';
import { isDcOlderThan } from './dc-version.js';
import { CONSTRAINT_REMEDY, constraintId, parseConstraint } from './fencing-constraint.js';
import { resourceNames } from './parameter-kinds.js';
import { addedSettings } from './production-settings.js';
import { INFINITY, parseScore, type ResourceSettings } from './resource-settings.js';
import { idOf, pairsOf, vmResources } from './resources.js';

export interface Hazard {
  readonly reason: string;
  /** Following it does not end the guest. */
  readonly next_step: string;
}

/** The lowest promotion score of an instance that holds a copy of the guest. It adds to the stickiness. */
const LOWEST_REPLICA_SCORE = 100;
/** A constraint with this score moves a protected guest, but loses against infinite stickiness and the top score. */
const ADVISED_SCORE = 50_000;

/** @param cib the CIB or its configuration section */
export function hazardsOf(cib: Element, vm: ResourceSettings): Hazard[] {
  const [clone] = vm.path;
  if (!clone) return [];
  const hazards = [
    ...restartOrdersOf(cib, clone).flatMap((order) => orderHazards(cib, vm, idOf(clone), order)),
    ...colocationHazards(cib, clone),
    ...preferenceHazards(cib, vm, clone, LOWEST_REPLICA_SCORE),
    ...operationHazards(vm),
    ...fencingConstraintHazards(cib, vm),
    ...bootOrderHazards(cib, vm),
  ];
  return [...new Map(hazards.map((hazard) => [hazard.next_step, hazard])).values()];
}

/** Whether the other resource is active on each node, so that one node's instance does not matter to the others. */
function isOnEachNode({ other, is_on_promotion }: Dependency): boolean {
  return ['clone', 'master'].includes(other.name) && !is_on_promotion;
}

function orderHazards(cib: Element, vm: ResourceSettings, clone: string, order: Dependency): Hazard[] {
  const other = idOf(order.other);
  if (!isOnEachNode(order))
    return [
      {
        reason: `the order constraint ${order.id} reboots the guest whenever ${other} moves or restarts`,
        next_step: `remove it, and create it again with kind=Optional: pcs constraint remove ${order.id}`,
      },
    ];
  if (!isYes(vm.cloneMeta('interleave')))
    return [
      {
        reason: `${clone} is ordered after ${other} without interleave: Pacemaker restarts the primary when ${other} starts on any node`,
        next_step: `pcs resource meta ${clone} interleave=true`,
      },
    ];
  const stickiness = [order.other, ...descendants(cib, 'rsc_defaults')]
    .map((place) => pairsOf(place, 'meta_attributes').get('resource-stickiness'))
    .find((value) => value !== undefined);
  const [preference] = placementPreferences(cib, order.other, parseScore(stickiness ?? '1'));
  if (preference === undefined || !shufflesInstances(cib)) return [];
  return [
    {
      reason: `the constraint ${preference} restarts ${other} when the preferred node rejoins, and the primary is ordered after it`,
      next_step: `pcs resource meta ${other} resource-stickiness=INFINITY`,
    },
  ];
}

function colocationHazards(cib: Element, clone: Element): Hazard[] {
  return colocationsOf(cib, clone).flatMap((colocation) => {
    const { id, is_promoted_role, score } = colocation;
    const other = idOf(colocation.other);
    if (Math.abs(score) < INFINITY || isOnEachNode(colocation) || (is_promoted_role && score < 0)) return [];
    const effect = is_promoted_role
      ? `pauses the guest for as long as ${other} is stopped or on a node without a replica`
      : `can shut the guest down when ${other} moves`;
    return {
      reason: `the mandatory colocation ${id} ${effect}`,
      next_step: `remove it, and create it again for the Promoted role with the score ${Math.sign(score) * ADVISED_SCORE}: pcs constraint remove ${id}`,
    };
  });
}

/** Pacemaker before 2.1.7 moves a running instance to a better node, and then starts another one in its place. */
function shufflesInstances(cib: Element): boolean {
  return isDcOlderThan(cib, '2.1.7');
}

/** The ids of the preferences that outweigh a running instance's score. */
function placementPreferences(cib: Element, clone: Element, instanceScore: number): string[] {
  return preferencesOf(cib, clone)
    .filter(({ score, is_promoted_role }) => !is_promoted_role && score > instanceScore)
    .map(({ id }) => id);
}

function stickinessOf(vm: ResourceSettings): number {
  return parseScore(vm.meta('resource-stickiness'));
}

/**
 * Whether Pacemaker pairs each instance with one of another clone. It then takes the node with the best score, and on a
 * tie the node with fewer resources, instead of the current node.
 */
function isPaired(cib: Element, vm: ResourceSettings, clone: Element): boolean {
  const pairs = (one: Colocation) => one.score === INFINITY && !one.is_promoted_role && isOnEachNode(one);
  // The agent is about to add a missing interleave.
  return isYes(vm.cloneMeta('interleave') ?? 'true') && colocationsOf(cib, clone).some(pairs);
}

/** @param score the promotion score that adds to the stickiness */
export function preferenceHazards(
  cib: Element,
  vm: ResourceSettings,
  clone: Element,
  score: number,
): Hazard[] {
  const outweighing = (instanceScore: number) => {
    const ids = placementPreferences(cib, clone, instanceScore);
    // With spare nodes, any version can move both instances to two preferred nodes.
    return shufflesInstances(cib) ? ids : vm.has_spare_nodes ? ids.slice(1) : [];
  };
  const effect = 'when the preferred node rejoins, Pacemaker can restart the last copy of the guest';
  const ties = (isPaired(cib, vm, clone) ? outweighing(INFINITY - 1) : []).map((id) => ({
    reason: `the constraint ${id} has an infinite score, and ${idOf(clone)} is colocated with a clone: ${effect}`,
    next_step: `remove it, and create it again with the score ${ADVISED_SCORE}: pcs constraint remove ${id}`,
  }));
  const [id] = outweighing(stickinessOf(vm) + score);
  if (id === undefined) return ties;
  const isInherited = vm.meta('resource-stickiness') === vm.cloneMeta('resource-stickiness');
  const next_step = vm.has_spare_nodes
    ? `pcs constraint remove ${id}`
    : `pcs resource meta ${isInherited ? idOf(clone) : vm.id} resource-stickiness=INFINITY`;
  return [...ties, { reason: `the constraint ${id} outweighs the stickiness: ${effect}`, next_step }];
}

/** Pacemaker does not reload an instance whose start, promote or probe has its own instance attributes. */
export function operationHazards({ id: resource, operations }: ResourceSettings): Hazard[] {
  return operations
    .filter(({ name, interval }) => ['start', 'promote', 'monitor'].includes(name) && interval === undefined)
    .filter(({ parameter_names }) => parameter_names.length > 0)
    .map(({ id, name, timeout = '120s', parameter_names }) => ({
      reason: `the operation ${id} sets ${parameter_names.join(', ')}: any parameter change restarts the primary`,
      next_step: `pcs resource op remove ${id}${name === 'monitor' ? '' : `; pcs resource op add ${resource} ${name} timeout=${timeout}`}`,
    }));
}

/** Finds an entry of boot_after that can never be up before this VM. */
function bootOrderHazards(cib: Element, { id }: ResourceSettings): Hazard[] {
  const earlier = new Map(
    vmResources(cib).map((vm) => {
      const parsed = resourceNames.parse(vm.parameters.get('boot_after') ?? '');
      return [vm.id, 'value' in parsed ? parsed.value : []];
    }),
  );
  const own = earlier.get(id) ?? [];
  const flawOf = (name: string): string | undefined => {
    if (!earlier.has(name)) return 'is not a Kemari VM';
    // The loop also visits the names that it adds.
    const chain = new Set([name]);
    for (const one of chain) for (const next of earlier.get(one) ?? []) chain.add(next);
    return chain.has(id) ? `waits for ${id}` : undefined;
  };
  const usable = own.filter((name) => flawOf(name) === undefined);
  return own
    .filter((name) => !usable.includes(name))
    .map((name) => ({
      reason: `boot_after names ${name}, which ${flawOf(name) ?? ''}: the guest cannot boot`,
      next_step: `correct the name, or run: pcs resource update ${id} boot_after=${usable.join(',')}`,
    }));
}

function fencingConstraintHazards(cib: Element, { id }: ResourceSettings): Hazard[] {
  if (parseConstraint(id, cib) !== null) return [];
  return [
    {
      reason: `the fencing constraint ${constraintId(id)} is malformed: the guest stops answering if either node fails`,
      next_step: CONSTRAINT_REMEDY,
    },
  ];
}

/**
 * Whether a constraint could outweigh the usual promotion score of a node that has the only copy of the guest. Low
 * stickiness counts even without a constraint, because the operator may add one just before a node rejoins.
 * The agent's own stickiness is no defence against a preference, because a push deletes it.
 */
export function canOutweighSoleCopy(cib: Element, vm: ResourceSettings): boolean {
  const [clone] = vm.path;
  if (!clone) return false;
  if (hasPromotedConstraint(cib, vm)) return true;
  if (vm.meta('resource-stickiness') !== undefined && stickinessOf(vm) < INFINITY) return true;
  const isDeclared = stickinessOf(vm) === INFINITY && !addedSettings(vm).includes('resource-stickiness');
  // A default replaces the agent's stickiness.
  const mayBeLow = vm.has_spare_nodes || vm.resourceDefault('resource-stickiness') !== undefined;
  return !isDeclared && (mayBeLow || preferencesOf(cib, clone).length > 0);
}

/** Whether a preference or a colocation could make Pacemaker promote another node. */
export function hasPromotedConstraint(cib: Element, { path: [clone] }: ResourceSettings): boolean {
  const constraints = clone ? [...preferencesOf(cib, clone), ...colocationsOf(cib, clone)] : [];
  return constraints.some(({ is_promoted_role }) => is_promoted_role);
}
