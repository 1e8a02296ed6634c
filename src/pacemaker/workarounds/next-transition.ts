// Pacemaker can stop a primary without a demote, for example after a reload, which it records as a start. The stop
// action then asks the scheduler whether the other instance stays. See `actions/omitted-demote.ts`.
//
// Pacemaker versions: all. Observed with 2.1.5; no later release is known to differ.
import { simulate } from '../simulate.js';

/** Whether the scheduler leaves the instance on `node` running. @throws AgentError if the cluster does not answer */
export async function keepsInstance(resource: string, node: string, timeout_ms: number): Promise<boolean> {
  const next = await simulate(timeout_ms);
  return next.nodesOf(resource).includes(node) && !next.includes('stop', resource, node);
}
