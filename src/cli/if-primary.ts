// The switch `--if-primary`, with which every node can have the same scheduled job.
import { resourceOfArgument } from '../actions/context.js';
import { AgentError, messageOf, quote } from '../common/error.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { runsGuestHere } from '../disks/node-states.js';
import { vmResources } from '../pacemaker/resources.js';
import { cibConfiguration } from '../pacemaker/tools.js';
import { primaryNode } from './guest/local-guest.js';

export interface JobArguments {
  readonly resource: string;
  readonly if_primary: boolean;
  readonly json: boolean;
}

/**
 * Whether the command leaves its work to another node. It warns unless that node is known, because the job may then run
 * nowhere.
 * @throws AgentError refused if the cluster has no such VM
 */
export async function leavesToPrimary(given: JobArguments, env: Environment): Promise<boolean> {
  if (!given.if_primary) return false;
  const paths = pathsOf(resourceOfArgument(given.resource, env), env);
  if (await runsGuestHere({ paths })) return false;
  const { resource } = paths;
  const primary = await primaryNode(resource);
  if (primary === undefined) writeAll(2, `warning: ${printable(await whyNoPrimary(resource))}\n`);
  if (given.json) writeAll(1, `${JSON.stringify({ resource, skipped: true, primary: primary ?? null })}\n`);
  return true;
}

async function whyNoPrimary(resource: string): Promise<string> {
  const configuration = await cibConfiguration().catch(messageOf);
  if (typeof configuration === 'string')
    return `skipped ${resource}, because this node does not run it and cannot query the cluster: ${configuration}`;
  if (!vmResources(configuration).some(({ id }) => id === resource))
    throw new AgentError('refused', `the cluster has no VM ${quote(resource)}: see pcs resource`);
  return `skipped ${resource}, because no node runs its guest: see kemari status`;
}
