// Finds the settings with which Pacemaker starts a VM's promotion only after it has fenced the old primary. Pure.
//
// Kemari leaves the fence request to an idle Pacemaker. Its scheduler sometimes sleeps for one second while CIB updates are pending. Neither the
// `terminate` attribute nor `stonith_admin --reboot` from the survivor avoids that delay, with two votes or with three.
import { descendants, type Element } from '../common/xml.js';
import { isYes } from './cib.js';
import { prerequisitesOf, type Prerequisite } from './constraints.js';
import type { Hazard } from './hazards.js';
import type { ResourceSettings } from './resource-settings.js';
import { idOf, pairsOf } from './resources.js';

export interface FencingWait extends Hazard {
  /** `kemari tune --apply` removes the first four causes. The others need a decision of the administrator. */
  readonly cause:
    | 'requires'
    | 'transition-delay'
    | 'load-threshold'
    | 'batch-limit'
    | 'unfencing'
    | 'notify'
    | 'group'
    | 'order';
}

/** The cluster properties that let a promotion run beside a pending fence action. */
export const EARLY_PROPERTIES = {
  // A lost node causes several CIB updates. Each aborts a running transition, and the next transition starts only
  // after the fence action has returned. The delay lets the scheduler see all updates at once.
  'transition-delay': '100ms',
  // Under load, the controller of a small cluster runs one action at a time, and the fence action is that one.
  // Zero makes it ignore the load average. No setting makes it ignore a CIB manager that uses a whole core.
  'load-threshold': '0%',
  'batch-limit': '0',
} as const;

/**
 * The `transition-delay` that outlasts the CIB updates after the loss of a node. If the DC queries the CIB while its own
 * updates are pending, it sleeps for a second. Corosync delivers none until a quorum device has voted, which takes about
 * 200 ms. Each further VM makes the updates larger and the survivor busier.
 */
export function advisedTransitionDelay(hasDevice: boolean, vms: number): number {
  return (hasDevice ? 300 : 100) + Math.min(50 * Math.max(vms - 1, 0), 500);
}

/**
 * @param cib the CIB or its configuration section
 * @returns an empty list if Pacemaker promotes the replica while the fence action is pending
 */
export function fencingWaitsOf(cib: Element, vm: ResourceSettings): FencingWait[] {
  const [clone] = vm.path;
  if (!clone) return [];
  return [...resourceWaits(cib, vm, clone), ...propertyWaits(cib), ...orderWaits(cib, vm, clone)];
}

export function needsFencing(requires: string | undefined): boolean {
  return !['quorum', 'nothing'].includes(requires?.toLowerCase() ?? '');
}

/** With such a device, a resource that does not require fencing could start before its node has access to storage. */
function usesUnfencing(cib: Element): boolean {
  return descendants(cib, 'nvpair').some(
    ({ attributes }) =>
      ['provides', 'requires'].includes(attributes.get('name') ?? '') &&
      attributes.get('value') === 'unfencing',
  );
}

function resourceWaits(cib: Element, vm: ResourceSettings, clone: Element): FencingWait[] {
  const waits: FencingWait[] = [];
  if (needsFencing(vm.meta('requires')))
    waits.push(
      usesUnfencing(cib)
        ? {
            cause: 'unfencing',
            reason: `the cluster uses unfencing, so ${vm.id} must require fencing`,
            next_step: 'replace the fencing device that provides unfencing with one that cuts the power',
          }
        : {
            cause: 'requires',
            reason: `${vm.id} requires fencing`,
            next_step: `pcs resource meta ${vm.id} requires=quorum`,
          },
    );
  if (isYes(vm.cloneMeta('notify')))
    waits.push({
      cause: 'notify',
      reason: `${idOf(clone)} has notify=true, and its notifications follow the fencing`,
      next_step: `pcs resource meta ${idOf(clone)} notify=false`,
    });
  const member = waitingMembers(cib, clone).find((id) => id !== vm.id);
  if (member !== undefined)
    waits.push({
      cause: 'group',
      reason: `${member} is in the group of ${vm.id} and requires fencing`,
      next_step: `if ${member} may run on two nodes at once: pcs resource meta ${member} requires=quorum`,
    });
  return waits;
}

function propertyWaits(cib: Element): FencingWait[] {
  const values = new Map(descendants(cib, 'crm_config').flatMap((section) => [...pairsOf(section)]));
  const wait = (cause: keyof typeof EARLY_PROPERTIES, applies: boolean, reason: string): FencingWait[] =>
    applies
      ? [{ cause, reason, next_step: `pcs property set --force ${cause}=${EARLY_PROPERTIES[cause]}` }]
      : [];
  const threshold = values.get('load-threshold') ?? '80%';
  return [
    ...wait(
      'transition-delay',
      !/[1-9]/.test(values.get('transition-delay') ?? ''),
      'transition-delay is 0, so a late CIB update can postpone the promotion',
    ),
    ...wait(
      'load-threshold',
      Number.parseFloat(threshold) > 0,
      `load-threshold is ${threshold}, so a busy cluster runs no action beside the fencing`,
    ),
    ...wait(
      'batch-limit',
      Number(values.get('batch-limit')) === 1,
      'batch-limit is 1, so the cluster runs no action beside the fencing',
    ),
  ];
}

/** The ids of the primitives in a top-level resource that require fencing. */
function waitingMembers(cib: Element, resource: Element): string[] {
  const visit = (element: Element, inherited: string | undefined): string[] => {
    const requires = pairsOf(element, 'meta_attributes').get('requires') ?? inherited;
    if (element.name !== 'primitive') return element.children.flatMap((child) => visit(child, requires));
    const fallback = element.attributes.get('class') === 'stonith' ? 'quorum' : undefined;
    return needsFencing(requires ?? fallback) ? [idOf(element)] : [];
  };
  const [defaults] = descendants(cib, 'rsc_defaults');
  return visit(resource, defaults && pairsOf(defaults, 'meta_attributes').get('requires'));
}

/** Whether the loss of a node can put the earlier action into the transition. A clone already runs on the other nodes. */
function followsNodeLoss({ other, action }: Prerequisite): boolean {
  return action !== 'start' || !['clone', 'master'].includes(other.name);
}

function orderWaits(cib: Element, vm: ResourceSettings, clone: Element): FencingWait[] {
  const seen = new Set([clone]);
  const waits = (resource: Element): boolean => {
    if (waitingMembers(cib, resource).length > 0) return true;
    if (seen.has(resource)) return false;
    seen.add(resource);
    return prerequisitesOf(cib, resource).some((one) => followsNodeLoss(one) && waits(one.other));
  };
  return (
    prerequisitesOf(cib, clone)
      // The promotion follows the start of a new replica, which needs a spare node.
      .filter(({ own_action }) => own_action !== 'start' || vm.has_spare_nodes)
      .filter((one) => followsNodeLoss(one) && waits(one.other))
      .map(({ id, other, action }) => ({
        cause: 'order',
        reason: `the order constraint ${id} makes ${vm.id} wait for the ${action} of ${idOf(other)}, which follows the fencing`,
        next_step: ['stop', 'demote'].includes(action)
          ? `remove it, and create it again with symmetrical=false: pcs constraint remove ${id}`
          : `pcs constraint remove ${id}`,
      }))
  );
}
