// The faults of `npm run chaos -- --compare`.
import { waitFor } from '../lab/wait-for.js';
import type { Fault, FaultContext } from './fault.js';
import { killed, permanentHang, powerLost, temporaryHang } from './faults.js';

/** Exceeds the longest delay between two attempts to compare. */
const AHEAD_TIMEOUT_MS = 120_000;

/** Waits until only the follower covers the released output. */
export async function followerIsAhead({
  guest,
  secondary,
}: Pick<FaultContext, 'guest' | 'secondary'>): Promise<void> {
  await waitFor(
    `the follower on ${secondary} to be ahead of the replica`,
    async () => (await guest.engine(secondary)).follower === 'ahead',
    { timeout_ms: AHEAD_TIMEOUT_MS },
  );
}

/** Delays `fault` until the pair is comparing. Otherwise it could strike during a fallback, and test nothing new. */
export function whileComparing(fault: Fault): Fault {
  return {
    ...fault,
    begin: async (context) => {
      await followerIsAhead(context);
      await fault.begin(context);
    },
  };
}

export const FOLLOWER_FAULTS: readonly Fault[] = [
  ...[killed, temporaryHang, permanentHang].map((fault) => fault('secondary', 'follower')),
  {
    name: 'follower of the secondary killed, then the primary host fails',
    then: 'moves',
    begin: async (context) => {
      await killed('secondary', 'follower').begin(context);
      // Further replies prove that a checkpoint has replaced the follower's state.
      await context.traffic.answered(50);
      await powerLost('primary').begin(context);
    },
  },
];
