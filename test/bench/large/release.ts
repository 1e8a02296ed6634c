// The loads of --large, --heavy and --versus that are compared with the last release.
import { onLink } from '../heavy/columns.js';
import { GUESTS as HEAVY_GUESTS, withPool, type Load, type PreparedMachine } from '../heavy/guests.js';
import type { Guest, Program } from '../heavy/programs.js';
import type { Part as HeavyPart } from '../heavy/selection.js';
import type { Stage } from '../heavy/turns.js';
import { calibrate, measureWork } from '../heavy/work.js';
import { worstReleaseRatio, type ReleaseGuest, type ReleaseLoad } from '../releases.js';
import type { FieldName } from '../report/fields.js';
import type { Settings } from '../settings.js';
import { withDisk } from '../versus/lineup.js';
import { GROUPS, type Workload } from '../versus/workloads.js';
import { SMALLEST_LOAD, SMALLEST_MIB, WRITES_PER_SECOND } from './guests.js';
import type { ReleasePart } from './selection.js';

type Context = Pick<Stage, 'testbed' | 'settings' | 'runner'>;
type ProgramLoad = Omit<Load, 'part'> & { readonly part: string };

const HEAVY_PARTS: readonly HeavyPart[] = [
  'heavy-random',
  'heavy-slow-link',
  'heavy-sweep',
  'heavy-mixed',
  'heavy-jvm',
  'heavy-redis',
];
const VERSUS_PARTS: readonly string[] = ['versus-echo', 'versus-http', 'versus-redis', 'versus-pgbench'];

/** The engine can cool down during the other guest's turn, so each turn warms up again. */
const PROGRAM_TURN = { rounds: 1, warm_up_ms: 5000, measured_ms: 2000 };
const VERSUS_WARM_UP = { warm_up_ms: 200, measured_ms: 1500 };
const VERSUS_TURN = { warm_up_ms: 200, measured_ms: 2000 };

/** Returns the loads of programs that run freely. Loads with the same program share its calibration. */
function programLoads(
  settings: Settings,
  loads: readonly ProgramLoad[],
  pages_per_second?: number,
): ReleaseGuest['loads'] {
  return async (unprotected) => {
    const calibrated = new Map<Program, number>();
    const result: ReleaseLoad[] = [];
    for (const load of loads) {
      const { part, program } = load;
      const steps =
        calibrated.get(program) ?? (await calibrate(unprotected, settings, program, pages_per_second));
      calibrated.set(program, steps);
      const turn = async (guest: Guest): ReturnType<ReleaseLoad['turn']> => {
        const { work } = await measureWork(guest, { ...settings, ...PROGRAM_TURN }, { program, steps });
        return new Map([[part, work.per_second.median]]);
      };
      result.push({
        title: part,
        unit: 'operations/s',
        turn: (guest) => onLink(guest.testbed, load, () => turn(guest)),
      });
    }
    return result;
  };
}

/** The guest has a smaller pool than in `large-256mib`, because four copies of it exist at once. */
function largeGuests({ settings }: Context): ReleaseGuest[] {
  const guest: PreparedMachine = withPool(SMALLEST_MIB, { name: 'pool', number: 60 });
  return [
    { ...guest, rounds: settings.rounds, loads: programLoads(settings, [SMALLEST_LOAD], WRITES_PER_SECOND) },
  ];
}

/** There are six loads with long turns, so each has half of the rounds. */
function heavyGuests({ settings }: Context): ReleaseGuest[] {
  return HEAVY_GUESTS.flatMap(({ machine, prepare, loads }) => {
    const compared = loads.filter(({ part }) => HEAVY_PARTS.includes(part));
    const rounds = Math.ceil(settings.rounds / 2);
    return compared.length === 0
      ? []
      : [{ machine, prepare, rounds, loads: programLoads(settings, compared) }];
  });
}

/** A discarded run warms up the engine, because pgbench has no warm-up of its own. */
function versusLoad(settings: Settings, { title, unit, run }: Workload): ReleaseLoad {
  return {
    ...{ title, unit },
    turn: async ({ testbed, address }) => {
      await run(testbed, { ...settings, ...VERSUS_WARM_UP }, address);
      return run(testbed, { ...settings, ...VERSUS_TURN }, address);
    },
  };
}

async function versusGuests({ testbed, settings }: Context): Promise<ReleaseGuest[]> {
  const guests: ReleaseGuest[] = [];
  for (const { machine, prepare, workloads } of GROUPS) {
    const compared = workloads.filter(({ name }) => VERSUS_PARTS.includes(name));
    guests.push({
      machine: await withDisk(testbed, machine),
      rounds: settings.rounds,
      prepare: async ({ address }) => prepare?.(testbed, address),
      loads: () => Promise.resolve(compared.map((workload) => versusLoad(settings, workload))),
    });
  }
  return guests;
}

interface Comparison {
  readonly field: FieldName;
  readonly guestsOf: (context: Context) => ReleaseGuest[] | Promise<ReleaseGuest[]>;
}

const COMPARISONS: Readonly<Record<ReleasePart, Comparison>> = {
  'large-release': { field: 'large_release_ratio', guestsOf: largeGuests },
  'heavy-release': { field: 'heavy_release_ratio', guestsOf: heavyGuests },
  'versus-release': { field: 'versus_release_ratio', guestsOf: versusGuests },
};

/** The metric stays missing if one guest has failed. */
export async function measureRelease(context: Context, name: ReleasePart): Promise<void> {
  const { testbed, runner } = context;
  const { field, guestsOf } = COMPARISONS[name];
  const guests = await guestsOf(context);
  const worst: number[] = [];
  for (const guest of guests) {
    await runner.make({ name, title: `${name}, ${guest.machine.name} guest` }, async (results, progress) => {
      worst.push(await worstReleaseRatio({ testbed, results, progress }, guest));
    });
  }
  if (worst.length === guests.length) runner.results.figure(field, Math.min(...worst));
}
