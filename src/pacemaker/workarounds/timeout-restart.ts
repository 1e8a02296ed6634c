// Pacemaker treats an action that has timed out like one that has found a fault, and restarts the instance. No on-fail
// setting prevents that safely for a demote, a probe or a monitor of the Unpromoted role. The stop action therefore
// recognizes such a restart. See `actions/deferred-stop.ts`.
//
// A timeout also counts towards `migration-threshold`. A stall of all hosts could thus ban the VM from every node.
//
// Pacemaker versions: all.
import { limits } from '../../common/limits.js';
import { parseCib } from '../cib.js';
import { hasFiniteThreshold, lowerFailCount } from '../fail-count.js';
import { ToolTimeoutError } from '../growing-timeout.js';
import { readResourceSettings } from '../resource-settings.js';
import { cibConfiguration, tool } from '../tools.js';

/** PCMK_EXEC_TIMEOUT. */
const TIMED_OUT = 2;

/**
 * The last failure on `node`, such as `monitor_10000`, if it is a timeout. Any failed demote counts, because it ends itself
 * before its timeout.
 * @throws ToolTimeoutError if the CIB does not answer
 */
export async function timedOutAction(
  resource: string,
  node: string,
  timeout_ms: number,
): Promise<string | undefined> {
  const xpath = `//lrm_rsc_op[@id='${resource}_last_failure_0'][@op-status='${TIMED_OUT}' or @operation='demote']`;
  const args = ['--query', '--xpath', xpath];
  const text = await tool('cibadmin', args, limits.cib_bytes, timeout_ms).catch((error: unknown) => {
    if (error instanceof ToolTimeoutError) throw error;
    // cibadmin fails if nothing matches.
    return undefined;
  });
  if (text === undefined) return undefined;
  const found = parseCib(text);
  const failure = [found, ...found.children].find(({ attributes }) => attributes.get('on_node') === node);
  return failure && ['operation', 'interval'].map((name) => failure.attributes.get(name)).join('_');
}

/**
 * Takes the timeout of `action` off the fail count, if the VM has a `migration-threshold`.
 * @returns whether the count has changed
 */
export async function discountTimeout(resource: string, node: string, action: string): Promise<boolean> {
  const vm = readResourceSettings(await cibConfiguration(), resource);
  return vm !== undefined && hasFiniteThreshold(vm) && (await lowerFailCount(resource, node, action));
}
