// Lets one node at a time send to a recipient. Pacemaker gives an event to one node or to all, so any node may have to send.
//
// A node sets the private attribute `kemari.alert-lock-KEY` to the time, and reads the values of all nodes. All nodes see
// the updates in the same order. A node that sees only its own value therefore has the lock. If several nodes ask at
// once, the one with the first name waits, and the others withdraw.
import { setTimeout as sleep } from 'node:timers/promises';
import { wallClock } from '../common/clock.js';
import { deletePrivateAttribute, requireAttributes, setPrivateAttribute } from '../pacemaker/tools.js';

/** An older value was left by a process that was killed. This exceeds the time for two messages. */
const EXPIRY_MS = 300_000;
const POLL_MS = 200;
const POLLS = 10;

/** Pure. */
export function lockState(
  values: ReadonlyMap<string, string>,
  node: string,
  asked_ms: number,
): 'held' | 'wait' | 'withdraw' {
  const rivals = [...values].filter(([one, time]) => one !== node && Number(time) > asked_ms - EXPIRY_MS);
  if (rivals.some(([one]) => one < node)) return 'withdraw';
  return rivals.length === 0 && values.get(node) === String(asked_ms) ? 'held' : 'wait';
}

/**
 * @returns undefined if another node has the lock
 * @throws AgentError if the cluster does not answer
 */
export async function withClusterLock<Result>(
  recipientKey: string,
  node: string,
  work: () => Promise<Result>,
): Promise<Result | undefined> {
  const name = `kemari.alert-lock-${recipientKey}`;
  const asked_ms = wallClock();
  try {
    await setPrivateAttribute(name, node, String(asked_ms));
    for (let poll = 0; poll < POLLS; poll += 1) {
      const state = lockState(await requireAttributes(name), node, asked_ms);
      if (state === 'held') return await work();
      if (state === 'withdraw') break;
      await sleep(POLL_MS);
    }
    return undefined;
  } finally {
    await deletePrivateAttribute(name, node);
  }
}
