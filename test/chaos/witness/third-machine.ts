// Failures of the witness or of its machine, and changes of the parameter. None of them may disturb the guest.
import { QUORUM_HOST } from '../../lab/partitions.js';
import { hasVote } from '../../lab/qnetd.js';
import { waitFor } from '../../lab/wait-for.js';
import {
  WAIT,
  disarmed,
  onThirdMachine,
  setParameter,
  ticketReplacedAfter,
  witnessDoes,
  type WitnessContext,
  type WitnessFault,
} from './steps.js';

/** Runs `fault` until the pair has disarmed. */
export const untilDisarmed = (fault: WitnessFault): WitnessFault => ({
  ...fault,
  begin: async (context) => {
    await fault.begin(context);
    await disarmed(context);
  },
});

export const WITNESS_HANGS: WitnessFault = {
  name: 'the witness hangs',
  begin: (context) => witnessDoes(context, 'hang'),
  end: (context) => witnessDoes(context, 'unhang'),
};

export const WITNESS_KILLED: WitnessFault = {
  name: 'the witness is killed',
  begin: (context) => witnessDoes(context, 'kill'),
  end: (context) => witnessDoes(context, 'start'),
};

export const PARAMETER_REMOVED: WitnessFault = {
  name: 'the parameter witness is removed',
  begin: (context) => setParameter(context, undefined),
  end: (context) => setParameter(context, context.witness.host),
};

/** The witness keeps its tickets only in memory, so a restart empties it. */
export async function restartWitness(context: WitnessContext, how: 'stop' | 'kill'): Promise<void> {
  await witnessDoes(context, how);
  await witnessDoes(context, 'start');
}

async function votesLost({ guest: { lab } }: WitnessContext): Promise<void> {
  for (const node of lab.nodes)
    await waitFor(`${node} to lose the vote`, async () => !(await hasVote(lab.node(node))), WAIT);
}

const qnetdDoes = (context: WitnessContext, signal: 'STOP' | 'CONT') =>
  onThirdMachine(context, `send SIG${signal} to corosync-qnetd`, () =>
    context.guest.lab.qnetd.signal(signal),
  );

const MACHINE: readonly WitnessFault[] = [
  {
    name: 'the third machine hangs',
    begin: async (context) => {
      await Promise.all([witnessDoes(context, 'hang'), qnetdDoes(context, 'STOP')]);
      await votesLost(context);
    },
    end: (context) => Promise.all([witnessDoes(context, 'unhang'), qnetdDoes(context, 'CONT')]),
  },
  {
    name: 'power of the third machine lost',
    begin: async (context) => {
      const { lab } = context.guest;
      // A host without power sends neither a reset nor an ICMP error.
      await context.partitions.block(lab.nodes.map((to) => ({ from: QUORUM_HOST, to, network: 'quorum' })));
      await witnessDoes(context, 'kill');
      await onThirdMachine(context, 'stop corosync-qnetd', () => lab.qnetd.stop());
      await votesLost(context);
    },
    end: async (context) => {
      await onThirdMachine(context, 'start corosync-qnetd', () => context.guest.lab.qnetd.start());
      await context.partitions.heal();
      await witnessDoes(context, 'start');
    },
  },
];

/** No witness listens on this port. */
const UNUSED_PORT = 7898;

const changedTo = (what: string, value: (context: WitnessContext) => string): WitnessFault => ({
  ...PARAMETER_REMOVED,
  name: `the parameter witness is changed to ${what}`,
  begin: async (context) => {
    await setParameter(context, value(context));
    await context.guest.lab.idle(context.primary);
  },
});

export const THIRD_MACHINE: readonly WitnessFault[] = [
  ...[
    WITNESS_HANGS,
    WITNESS_KILLED,
    ...MACHINE,
    { ...PARAMETER_REMOVED, name: 'the parameter witness is removed and set again' },
    changedTo('a port without a witness', ({ witness }) => `${witness.host}:${UNUSED_PORT}`),
    changedTo('the two nodes', ({ guest }) => guest.lab.nodes.join(' ')),
    {
      name: 'the witness is emptied: it is reinstalled and has another key at first',
      begin: (context) =>
        onThirdMachine(context, 'change the key', () => context.witness.restartWithKey('other')),
      end: (context) =>
        onThirdMachine(context, 'restore the key', () => context.witness.restartWithKey('own')),
    } satisfies WitnessFault,
  ].map(untilDisarmed),
  { ...WITNESS_HANGS, name: 'the witness hangs briefly', holds_ms_max: 2500 },
  {
    name: 'the witness is restarted',
    begin: (context) => ticketReplacedAfter(context, () => restartWitness(context, 'stop')),
  } satisfies WitnessFault,
  {
    ...changedTo('a list with the same witness', ({ guest, witness }) =>
      [...guest.lab.nodes, witness.host].join(' '),
    ),
    holds_ms_max: 2000,
  },
].map((fault) => ({ ...fault, then: 'stays', isHarmless: true }));
