// The utilization attributes in the start and reload actions. See `pacemaker/update-utilization.ts`.
import { monotonic } from '../common/clock.js';
import { AgentError, messageOf } from '../common/error.js';
import { attributeName } from '../common/node-attributes.js';
import type { Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import type { Element } from '../common/xml.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { queryAttributes } from '../pacemaker/tools.js';
import { raiseUtilization, updateUtilization } from '../pacemaker/update-utilization.js';
import { wantedUtilization, type GuestSize } from '../pacemaker/utilization.js';
import { ASK_MS } from '../pacemaker/what-if/ask.js';
import { placesByUtilization } from '../pacemaker/what-if/capacity.js';
import { pendingAttribute } from '../supervisor/boot/attributes.js';
import { guestStateOf } from '../supervisor/model/status-attribute.js';
import { contextOf } from './context.js';
import { nodeOf } from './node.js';

function warn(resource: string, why: string): void {
  writeAll(2, `failed to set the utilization of ${resource}: ${why}\n`);
}

/** Sets the utilization attributes of the resource. Failures are only logged. */
export async function publishUtilization(
  resource: string,
  vm: GuestSize,
  values: ParameterValues,
): Promise<void> {
  const wanted = wantedUtilization(vm, (parameter) => values[parameter]);
  if (wanted.length === 0) return;
  const why = await updateUtilization(resource, wanted).then((overflow) => overflow?.message, messageOf);
  if (why !== undefined) warn(resource, why);
}

/** Whether another node runs the guest with other hardware than its domain XML has. A replica gets that hardware too. */
async function runsWithOldHardware(resource: string, me: string): Promise<boolean> {
  const [statuses, pending] = await Promise.all([
    queryAttributes(attributeName('status', resource)),
    pendingAttribute.query(resource),
  ]);
  return [...statuses].some(
    ([node, status]) =>
      node !== me && guestStateOf(status) !== undefined && (pending.get(node) ?? []).length > 0,
  );
}

/**
 * Raises the utilization before an instance starts.
 * @returns false if the instance may start, but must leave the utilization as it is
 * @throws AgentError missing-requirement: this node has no room for the guest
 */
export async function reserveCapacity(
  env: Environment,
  cib: Element,
  vm: GuestSize,
  values: ParameterValues,
  deadline: number,
): Promise<boolean> {
  if (!placesByUtilization(cib)) return true;
  const { resource } = contextOf(env);
  const wanted = wantedUtilization(vm, (parameter) => values[parameter]);
  const now = monotonic();
  let overflow;
  try {
    overflow = await raiseUtilization(resource, wanted, now + Math.min((deadline - now) / 2, ASK_MS));
  } catch (error) {
    // A start with the old values stops nothing.
    warn(resource, messageOf(error));
    return false;
  }
  if (!overflow) return true;
  const me = await nodeOf(env);
  if (overflow.nodes.includes(me) && !(await runsWithOldHardware(resource, me)))
    throw new AgentError('missing-requirement', overflow.message);
  warn(resource, overflow.message);
  return false;
}
