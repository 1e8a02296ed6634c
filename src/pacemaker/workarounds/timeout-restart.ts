// Pacemaker treats an action that has timed out like one that has found a fault, and restarts the instance. No on-fail
// setting prevents that safely for a demote, a probe or a monitor of the Unpromoted role. The stop action therefore
// recognizes such a restart. See `actions/deferred-stop.ts`.
//
// Pacemaker versions: all.
import { limits } from '../../common/limits.js';
import { parseCib } from '../cib.js';
import { tool } from '../tools.js';

/** PCMK_EXEC_TIMEOUT. */
const TIMED_OUT = 2;

/** Whether the last failure on `node` is a timeout. Any failed demote counts, because it ends itself before its timeout. */
export async function hasTimedOut(resource: string, node: string, timeout_ms: number): Promise<boolean> {
  const xpath = `//lrm_rsc_op[@id='${resource}_last_failure_0'][@op-status='${TIMED_OUT}' or @operation='demote']`;
  const args = ['--query', '--xpath', xpath];
  // cibadmin fails if nothing matches.
  const text = await tool('cibadmin', args, limits.cib_bytes, timeout_ms).catch(() => undefined);
  if (text === undefined) return false;
  const found = parseCib(text);
  return [found, ...found.children].some(({ attributes }) => attributes.get('on_node') === node);
}
