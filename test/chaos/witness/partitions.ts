// One-way and partial partitions among the three machines. The guest survives each of them without a witness too.
import { QUORUM_HOST, type Path } from '../../lab/partitions.js';
import { AFTER_REJOIN, SIDES, otherSide, type Side } from '../fault.js';
import { poweredOff } from '../pending-fencing.js';
import { afterLossOf, answers, WAIT, type WitnessContext, type WitnessFault } from './steps.js';
import { untilDisarmed } from './third-machine.js';

/** The paths from one side to another machine. */
type Paths = (context: WitnessContext) => readonly Path[];

const toPeer =
  (side: Side, ...links: readonly ('ring' | 'sync')[]): Paths =>
  (context) =>
    links
      .flatMap((link) => (link === 'ring' ? context.guest.lab.settings.rings : [link]))
      .map((network) => ({ from: context[side], to: context[otherSide(side)], network }));

const toThirdMachine =
  (side: Side, only: Pick<Path, 'protocol'> = {}): Paths =>
  (context) => [{ from: context[side], to: QUORUM_HOST, network: 'quorum', ...only }];

/** The witness uses UDP, and the quorum device uses TCP. */
const toWitness = (side: Side) => toThirdMachine(side, { protocol: 'udp' });

const all =
  (...paths: readonly Paths[]): Paths =>
  (context) =>
    paths.flatMap((some) => some(context));

const reverse =
  (paths: Paths): Paths =>
  (context) =>
    paths(context).map((path) => ({ ...path, from: path.to, to: path.from }));

const bothWays = (paths: Paths) => all(paths, reverse(paths));

const blocked = (name: string, then: NonNullable<WitnessFault['then']>, paths: Paths): WitnessFault => ({
  name: `partition: ${name}`,
  then,
  begin: (context) => context.partitions.block(paths(context)),
  end: ({ partitions }) => partitions.heal(),
});

/** The guest must answer while the partition lasts. */
const untilFenced = (fault: WitnessFault): WitnessFault => ({
  ...fault,
  holds_ms_max: 4000,
  begin: async (context) => {
    const since_ms = Date.now();
    await fault.begin(context);
    await poweredOff(context, since_ms);
    await answers(context);
  },
});

const untilUnprotected = (fault: WitnessFault): WitnessFault => ({
  ...fault,
  begin: async (context) => {
    await fault.begin(context);
    await context.guest.state(context.primary, ['solo'], WAIT.timeout_ms);
    await answers(context);
  },
});

const harmless = (name: string, paths: Paths): WitnessFault =>
  untilDisarmed({ ...blocked(name, 'stays', paths), isHarmless: true });

function ofSide(side: Side): readonly WitnessFault[] {
  const toAll = all(toPeer(side, 'ring', 'sync'), toThirdMachine(side));
  const lost = afterLossOf(side);
  return [
    harmless(`the ${side} host and the third machine`, bothWays(toThirdMachine(side))),
    harmless(`no packets from the ${side} host to the witness`, toWitness(side)),
    harmless(`no packets from the witness to the ${side} host`, reverse(toWitness(side))),
    ...[
      blocked(`no packets from the ${side} host`, lost, toAll),
      blocked(`no packets to the ${side} host`, lost, reverse(toAll)),
      blocked(`no packets from the ${side} host to its peer`, 'either', toPeer(side, 'ring', 'sync')),
      blocked(
        `the ${side} host keeps only the sync link`,
        lost,
        bothWays(all(toPeer(side, 'ring'), toThirdMachine(side))),
      ),
    ].map(untilFenced),
    ...[
      blocked(`no packets from the ${side} host on the sync link`, 'stays', toPeer(side, 'sync')),
      blocked(
        `the ${side} host loses the sync link and the witness`,
        'stays',
        bothWays(all(toPeer(side, 'sync'), toWitness(side))),
      ),
    ].map(untilUnprotected),
    {
      ...blocked(`the ${side} host is isolated briefly`, AFTER_REJOIN, bothWays(toAll)),
      holds_ms_max: 4000,
    },
  ];
}

export const PARTITIONS: readonly WitnessFault[] = [
  ...SIDES.flatMap(ofSide),
  untilFenced(
    blocked(
      'the two nodes reach only the third machine',
      'either',
      bothWays(toPeer('primary', 'ring', 'sync')),
    ),
  ),
];
