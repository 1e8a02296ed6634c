// A third of the faults strike while a slow action holds Pacemaker up.
import { setTimeout as sleep } from 'node:timers/promises';
import { beginSlowAction } from '../lab/slow-action.js';
import type { Fault, FaultContext } from './fault.js';

export const DURING_SLOW_ACTION = ', during a slow action';

/** Outlasts the detection and the fencing. Many faults wait for Pacemaker, so the action must end by itself. */
const SLOW_ACTION_MS = 15_000;

/** Step 1 is not busy, so that a single step runs plainly. */
export const isBusyStep = (number: number): boolean => number % 3 === 2;

export function whileBusy<Kind extends Fault<never>>(fault: Kind): Kind {
  return {
    ...fault,
    name: `${fault.name}${DURING_SLOW_ACTION}`,
    // A lasting fault is judged after a few seconds, when its move may still be waiting.
    ...(fault.lasts && fault.then === 'moves' && { then: 'either' }),
    async begin(context: FaultContext) {
      // An action on the failed node would end with that node.
      const side = fault.name.includes('primary') ? 'secondary' : 'primary';
      const end = await beginSlowAction(context.guest.lab, context[side]);
      void sleep(SLOW_ACTION_MS).then(end);
      return await fault.begin(context as never);
    },
  };
}
