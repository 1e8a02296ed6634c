// Hosts that continue after their peer has used the witness, and host failures together with a second fault.
import { AFTER_REJOIN, SIDES, command, onHost, otherSide, signal, type Side } from '../fault.js';
import type { GuestKind } from '../guest.js';
import { FENCE_DELAY, poweredOff } from '../pending-fencing.js';
import { assertNoOutput, powerOnAll } from '../sequences/steps.js';
import {
  afterLossOf,
  answers,
  disarmed,
  witnessDoes,
  type WitnessContext,
  type WitnessFault,
} from './steps.js';
import { PARAMETER_REMOVED, WITNESS_HANGS, WITNESS_KILLED, restartWitness } from './third-machine.js';

/** Delays an ack until the primary is stopped. The primary can then release that epoch's output when it continues. */
async function hangBeforeAck({ guest, partitions, primary, secondary }: WitnessContext): Promise<void> {
  await partitions.block([{ from: secondary, to: primary, network: 'sync' }]);
  await guest.lab.power.hang(primary);
  await partitions.heal();
}

/** Stops a host with SIGSTOP, and waits until its peer has done all that it may do before the fencing. */
async function hangUntilReplaced(context: WitnessContext, side: Side): Promise<void> {
  const { lab } = context.guest;
  const since_ms = Date.now();
  await (side === 'primary' ? hangBeforeAck(context) : lab.power.hang(context.secondary));
  await answers(context);
  if ((await lab.events()).some(({ time_ms, event }) => time_ms >= since_ms && event === 'off'))
    throw new Error(`the guest answered only after ${context[side]} was fenced`);
}

/** Leaves time to restart the witness before the host is powered off. */
const SLOWER_FENCING_S = 8;

/** The host has missed its peer's grant, and still has its copy of the guest. */
const continues = (side: Side, isEmptied: boolean): WitnessFault => ({
  name:
    `the ${side} host is stopped and continues after the ${side === 'primary' ? 'promotion' : 'grant'}` +
    (isEmptied ? ', with an emptied witness' : ''),
  then: side === 'primary' ? 'moves' : AFTER_REJOIN,
  begin: async (context) => {
    if (isEmptied) await onHost(context, otherSide(side), `echo ${SLOWER_FENCING_S} >${FENCE_DELAY}`);
    await hangUntilReplaced(context, side);
    if (isEmptied) await restartWitness(context, 'kill');
  },
  end: async (context) => {
    await context.guest.lab.power.unhang(context[side]);
    await command(context, otherSide(side), 'rm', '-f', FENCE_DELAY);
  },
});

/** The pair has fallen back to fencing, so it must survive without the witness. */
const afterDisarming = (first: WitnessFault, side: Side): WitnessFault => ({
  ...first,
  name: `${first.name}, the pair disarms, then the ${side} host fails`,
  then: afterLossOf(side),
  begin: async (context) => {
    await first.begin(context);
    await disarmed(context);
    await context.guest.lab.power.crash(context[side]);
    await answers(context);
  },
  // Only the surviving node can run a command.
  end: async (context) => first.end?.({ ...context, secondary: context[otherSide(side)] }),
});

/** Fails the witness and a host, and keeps the host off. The survivor must wait, because the host may have had the grant. */
async function failTogether(context: WitnessContext, side: Side, how: 'hang' | 'kill'): Promise<void> {
  const { power } = context.guest.lab;
  const since_ms = Date.now();
  await Promise.all([witnessDoes(context, how), power.crash(context[side])]);
  await poweredOff(context, since_ms, [context[side]]);
  await power.off(context[side]);
  await assertNoOutput(context);
  if (context.traffic.answers.firstAfter(since_ms + IN_FLIGHT_MS))
    throw new Error('the guest released output without a grant');
}

/** The time in which the faults take effect and the last replies arrive. */
const IN_FLIGHT_MS = 2000;

const together = (
  side: Side,
  how: 'hang' | 'kill',
  remedy: string,
  recover: (context: WitnessContext) => Promise<unknown>,
): WitnessFault => ({
  name: `the witness and the ${side} host fail together, then ${remedy}`,
  then: afterLossOf(side),
  begin: async (context) => {
    await failTogether(context, side, how);
    await recover(context);
    await answers(context);
  },
  end: (context) =>
    Promise.all([powerOnAll(context), witnessDoes(context, how === 'hang' ? 'unhang' : 'start')]),
});

const disarm = (context: WitnessContext, side: Side, ...options: string[]) =>
  command(context, side, 'kemari', 'disarm', context.guest.resource, ...options);

/** The lost primary may have written to a shared disk after the last checkpoint, so the replica must not resume. */
const COLD_BOOT: WitnessFault = {
  name: 'the witness and the primary host fail together, then the operator disarms the pair with a cold boot',
  then: 'moves',
  mayReboot: true,
  begin: async (context) => {
    await failTogether(context, 'primary', 'kill');
    await disarm(context, 'secondary', '--cold-boot');
    await context.guest.promotedOn(context.secondary);
  },
  end: (context) => Promise.all([powerOnAll(context), witnessDoes(context, 'start')]),
};

const ofSide = (side: Side, { disk }: GuestKind): readonly WitnessFault[] => [
  continues(side, false),
  continues(side, true),
  afterDisarming(side === 'primary' ? WITNESS_KILLED : WITNESS_HANGS, side),
  together(side, 'hang', 'the witness returns', (context) => witnessDoes(context, 'unhang')),
  together(side, 'kill', 'the host returns', powerOnAll),
  side === 'primary' && disk === 'shared'
    ? COLD_BOOT
    : together(side, 'kill', 'the operator disarms the pair', (context) => disarm(context, otherSide(side))),
  {
    name: `the ${side} host fails while its peer's supervisor restarts`,
    then: afterLossOf(side),
    begin: async (context) => {
      await signal(context, otherSide(side), 'supervisor', 'KILL');
      await context.guest.lab.power.crash(context[side]);
    },
  },
];

export const hostFaults = (kind: GuestKind): readonly WitnessFault[] => [
  ...SIDES.flatMap((side) => ofSide(side, kind)),
  afterDisarming(PARAMETER_REMOVED, 'primary'),
];
