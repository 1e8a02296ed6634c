// The switch `--if-primary`, with which every node can have the same scheduled job.
import { resourceOfArgument } from '../actions/context.js';
import { AgentError, messageOf, quote } from '../common/error.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { runsGuestHere } from '../disks/node-states.js';
import { clusterStatus } from '../pacemaker/tools.js';
import { primaryNode } from './guest/local-guest.js';

export interface JobArguments {
  readonly resource: string;
  readonly if_primary: boolean;
  readonly json: boolean;
}

/**
 * Whether the command leaves its work to another node. It warns if the VM is disabled or the cluster does not answer.
 * @throws AgentError if the cluster has no such VM, or if the VM is enabled and no node runs its guest
 */
export async function leavesToPrimary(given: JobArguments, env: Environment): Promise<boolean> {
  if (!given.if_primary) return false;
  const paths = pathsOf(resourceOfArgument(given.resource, env), env);
  if (await runsGuestHere({ paths })) return false;
  const { resource } = paths;
  const primary = await primaryNode(resource);
  if (primary === undefined) writeAll(2, `warning: ${printable(await reasonToSkip(resource))}\n`);
  if (given.json) writeAll(1, `${JSON.stringify({ resource, skipped: true, primary: primary ?? null })}\n`);
  return true;
}

async function reasonToSkip(resource: string): Promise<string> {
  const cluster = await clusterStatus().catch(messageOf);
  if (typeof cluster === 'string')
    return `skipped ${resource}, because this node does not run it and cannot query the cluster: ${cluster}`;
  const vm = cluster.vms.find(({ id }) => id === resource);
  if (!vm) throw new AgentError('refused', `the cluster has no VM ${quote(resource)}: see pcs resource`);
  if (vm.disabled) return `skipped ${resource}, because it is disabled`;
  throw new AgentError('not-running', noGuestMessage(resource));
}

export function noGuestMessage(resource: string): string {
  return `${resource} is enabled, but no node runs its guest: see kemari status ${resource}, and repeat the command when the guest runs`;
}
