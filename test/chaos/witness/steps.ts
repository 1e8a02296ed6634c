// The type of a fault in a cluster with a witness, and the steps that these faults share.
import { attributeName } from '../../../src/common/node-attributes.js';
import { parseWitnessReport } from '../../../src/state/witness-attribute.js';
import { resourceStatus } from '../../lab/kemari/status.js';
import type { Witness } from '../../lab/kemari/witness.js';
import type { Partitions } from '../../lab/partitions.js';
import { waitFor } from '../../lab/wait-for.js';
import { SIDES, command, type Fault, type FaultContext, type Side } from '../fault.js';
import type { Writers } from '../writers.js';

export interface WitnessContext extends FaultContext {
  readonly witness: Witness;
  readonly partitions: Partitions;
  readonly writers: Writers;
}

export interface WitnessFault extends Fault<WitnessContext> {
  /** The longest time between `begin` and `end`. Default: 0, for a `begin` that waits for the fault's effect. */
  readonly holds_ms_max?: number;
  /** The guest must keep its replica and its generation, and no node may be fenced. */
  readonly isHarmless?: true;
}

export const WAIT = { timeout_ms: 60_000, interval_ms: 300 };

/** The placement of the guest after the loss of a host. */
export const afterLossOf = (side: Side) => (side === 'primary' ? 'moves' : 'stays');

/** Logs an action on the third machine, and runs it. */
export async function onThirdMachine(
  { guest }: FaultContext,
  what: string,
  action: () => Promise<unknown>,
): Promise<void> {
  await guest.lab.note('quorum-host', what);
  await action();
}

export const witnessDoes = (context: WitnessContext, action: 'start' | 'stop' | 'kill' | 'hang' | 'unhang') =>
  onThirdMachine(context, `${action} the witness`, () => context.witness[action]());

/** Sets the parameter `witness`, or removes it. */
export function setParameter(context: FaultContext, value: string | undefined): Promise<string> {
  const change =
    value === undefined
      ? ['--delete-parameter', 'witness']
      : ['--set-parameter', 'witness', '--parameter-value', value];
  return command(context, 'secondary', 'crm_resource', '--resource', context.guest.resource, ...change);
}

/** Returns the node's progress with its ticket, if it has one. */
export async function armingOf(context: FaultContext, side: Side) {
  const { lab, resource } = context.guest;
  const query = [
    'attrd_updater',
    '--query',
    '--name',
    attributeName('witness', resource),
    '--node',
    context[side],
  ];
  const { stdout } = await lab.exec(context[side], query);
  return parseWitnessReport(/value="(.*)"/.exec(stdout)?.[1])?.arming;
}

/** Waits until both nodes rely on fencing alone. Their status must say why, unless the parameter is not set. */
export async function disarmed(context: FaultContext): Promise<void> {
  const { lab, resource } = context.guest;
  const isDisarmed = async (side: Side) => {
    const stage = (await armingOf(context, side))?.stage ?? 'released';
    if (stage !== 'released' && stage !== 'offered') throw new Error(`its ticket is ${stage}`);
    const { witness } = await resourceStatus(lab, context[side], resource);
    if (witness && (witness.armed || witness.reason === null))
      throw new Error(`its status is ${JSON.stringify(witness)}`);
    return true;
  };
  await Promise.all(SIDES.map((side) => waitFor(`${context[side]} to disarm`, () => isDisarmed(side), WAIT)));
}

/** Runs `change`, and waits until the pair has given up its ticket. */
export async function ticketReplacedAfter(context: FaultContext, change: () => Promise<unknown>) {
  const before = await waitFor('a ticket', () => armingOf(context, 'primary'), WAIT);
  await change();
  const isReplaced = async () => (await armingOf(context, 'primary'))?.ticket !== before.ticket;
  await waitFor('the pair to give up its ticket', isReplaced, WAIT);
}

/** Waits until the guest answers a request that the client sends from now on. */
export const answers = ({ traffic }: FaultContext) => traffic.answered(3);
