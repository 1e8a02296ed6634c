// Starts, stops and moves a resource through Pacemaker. It uses Pacemaker's own tools, because pcs is optional.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic, wallClock } from '../../common/clock.js';
import { messageOf, quote } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Environment } from '../../common/paths.js';
import { printable } from '../../common/printable.js';
import { readOverview } from '../../monitoring/overview.js';
import { failuresOf, type ClusterStatus } from '../../pacemaker/cluster-status.js';
import { formatMoveConstraint, moveConstraintId } from '../../pacemaker/move-constraint.js';
import { NO_QUORUM } from '../../pacemaker/obstacles.js';
import { clusterStatus, tool } from '../../pacemaker/tools.js';
import { LibvirtError } from '../error.js';
import { libvirtLimits } from '../limits.js';

/** A resource on which Pacemaker would act. */
export interface ManagedVm {
  readonly resource: string;
  readonly clone: string;
  readonly status: ClusterStatus;
}

function run(name: string, ...args: readonly string[]): Promise<string> {
  return tool(name, args, limits.cib_bytes, limits.whole_cib_ms);
}

const instancesOf = ({ instances }: ClusterStatus, resource: string) =>
  instances.filter((one) => one.resource === resource);

/** Refuses a request that Pacemaker would carry out only in part, or only later. Pure. */
export function managedVm(status: ClusterStatus, resource: string): ManagedVm {
  const vm = status.vms.find(({ id }) => id === resource);
  const instances = instancesOf(status, resource);
  const held = status.nodes.find((one) => one.maintenance && instances.some(({ node }) => node === one.name));
  const refuse = (why: string) =>
    new LibvirtError('wrong-state', `cannot change ${resource}, because ${why}`);
  if (!status.quorate) throw refuse(NO_QUORUM.join(': '));
  if (vm?.clone === undefined) throw refuse('it is not a promotable resource: see kemari doctor');
  if (held) throw refuse(`${held.name} is in maintenance: run pcs node unmaintenance ${held.name}`);
  if (!vm.managed || instances.some(({ managed }) => !managed))
    throw refuse(
      `Pacemaker does not manage it: end the maintenance mode, or run: pcs resource manage ${resource}`,
    );
  return { resource, clone: vm.clone, status };
}

export async function requireManaged(resource: string): Promise<ManagedVm> {
  return managedVm(await clusterStatus(), resource);
}

const promotedNode = (status: ClusterStatus, resource: string) =>
  instancesOf(status, resource).find((one) => one.role === 'Promoted' && !one.failed && !one.pending)?.node;

/** Polls until `isDone`. A new failed action of the resource ends the wait. */
async function awaitTransition(
  { resource, status: before }: ManagedVm,
  goal: string,
  isDone: (status: ClusterStatus) => boolean,
  failsEarly = true,
): Promise<void> {
  const known = failuresOf(before, resource).map(({ summary }) => summary);
  const deadline = monotonic() + libvirtLimits.transition_ms;
  const advice = `see kemari status ${resource}`;
  while (monotonic() < deadline) {
    await sleep(libvirtLimits.poll_ms);
    const status = await clusterStatus().catch(() => undefined);
    if (!status) continue;
    if (isDone(status)) return;
    const failure = failuresOf(status, resource).find(({ summary }) => !known.includes(summary));
    if (failure && failsEarly)
      throw new LibvirtError('failed', `failed to ${goal}: ${printable(failure.summary)}: ${advice}`);
  }
  const seconds = libvirtLimits.transition_ms / 1000;
  throw new LibvirtError('timeout', `Pacemaker did not ${goal} within ${seconds} s: ${advice}`);
}

/** Removes the target role from a resource and its members. crm_resource of Pacemaker 3 fails if there is none. */
async function clearTargetRole(id: string): Promise<void> {
  // An id in the CIB cannot contain a quote.
  const xpath = `/cib/configuration/resources//*[@id='${id}']//meta_attributes/nvpair[@name='target-role']`;
  await run('cibadmin', '--delete-all', '--force', '--xpath', xpath);
}

export async function enable(vm: ManagedVm): Promise<void> {
  await clearTargetRole(vm.clone);
  await awaitTransition(
    vm,
    `start ${vm.resource}`,
    (status) => promotedNode(status, vm.resource) !== undefined,
  );
}

export async function disable({ resource, clone }: ManagedVm): Promise<void> {
  const role = ['--meta', '--force', '--set-parameter', 'target-role', '--parameter-value', 'Stopped'];
  await run('crm_resource', '--resource', clone, ...role);
  // A target role of the primitive overrides that of the clone.
  await clearTargetRole(resource);
}

export async function awaitStopped(vm: ManagedVm): Promise<void> {
  const isStopped = (status: ClusterStatus) => instancesOf(status, vm.resource).length === 0;
  await awaitTransition(vm, `stop ${vm.resource}`, isStopped, false);
}

/** A URI may give a node's name with or without its domain. */
export function isSameHost(one: string, other: string): boolean {
  const [first, second] = [`${one.toLowerCase()}.`, `${other.toLowerCase()}.`];
  return first.startsWith(second) || second.startsWith(first);
}

/** @returns the node that has the complete replica */
async function requireTarget(
  { resource, status }: ManagedVm,
  host: string,
  env: Environment,
): Promise<string> {
  const [overview] = (await readOverview(env, resource, status)).vms;
  const target = overview?.local.engine?.peer.node;
  if (overview?.protection.protected !== true || typeof target !== 'string') {
    const { reason, next_step } = overview?.protection ?? {};
    const why = printable(`${reason ?? 'it has no replica'}; next step: ${next_step ?? 'kemari status'}`);
    throw new LibvirtError('wrong-state', `cannot migrate ${resource}, because it is not protected: ${why}`);
  }
  if (isSameHost(host, target)) return target;
  const message = `cannot migrate ${resource} to ${printable(quote(host))}: name ${target}, which has its replica`;
  throw new LibvirtError('invalid-argument', message);
}

/** Moves the guest with a temporary constraint, as `pcs resource move` does. */
export async function switchOver(vm: ManagedVm, host: string, env: Environment): Promise<void> {
  const { resource, clone } = vm;
  const target = await requireTarget(vm, host, env);
  const id = moveConstraintId(resource);
  const remove = () =>
    run('cibadmin', '--delete', '--scope', 'constraints', '--xml-text', `<rsc_location id="${id}"/>`);
  // A client that is killed takes this process with it, so the constraint expires by itself.
  const constraint = formatMoveConstraint(resource, clone, target, wallClock() + libvirtLimits.transition_ms);
  await remove();
  const hasMoved = (status: ClusterStatus) => promotedNode(status, resource) === target;
  try {
    await run('cibadmin', '--create', '--scope', 'constraints', '--xml-text', constraint);
    await awaitTransition(vm, `move ${resource} to ${target}`, hasMoved);
  } finally {
    await remove().catch((error: unknown) => {
      const why = `failed to remove the constraint of the move (${messageOf(error)})`;
      throw new LibvirtError('failed', `${why}: run pcs constraint remove ${id}`);
    });
  }
  // Other resources can keep the cluster busy, so the wait may time out.
  await run('crm_resource', '--wait').catch(() => undefined);
  if (hasMoved(await clusterStatus())) return;
  const why = `Pacemaker moved ${resource} back from ${target}`;
  throw new LibvirtError('failed', `${why}: remove the constraint that prefers this node (pcs constraint)`);
}
