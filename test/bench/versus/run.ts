// npm run bench -- --versus: compares Kemari with unprotected QEMU, COLO, Remus's policy and VirtualDomain.
import type { Reporter } from '../../demo/reporter.js';
import type { Arguments } from '../arguments.js';
import type { Run } from '../run.js';
import { BenchmarkRunner } from '../runner.js';
import type { Settings } from '../settings.js';
import type { Window } from '../testbed/pair.js';
import type { Testbed } from '../testbed/testbed.js';
import { LABELS, OPTIONAL_CONTENDERS, select, type Contender } from './comparison.js';
import { compete } from './compete.js';
import { EVENTS, startClusters } from './downtime.js';
import { bootLineup, type Guest, type Lineup } from './lineup.js';
import { record } from './record.js';
import { GROUPS, type Workload } from './workloads.js';

const MEASURES = [...GROUPS.flatMap(({ workloads }) => workloads), ...EVENTS].map(({ name }) => name);
/** The names that `--only` accepts. */
export const VERSUS: readonly string[] = [...MEASURES, ...OPTIONAL_CONTENDERS];

/** The contenders whose checkpoints are reported, for sizing. */
const SIZED: readonly Contender[] = ['kemari', 'kemari-1gbit'];

async function compareRates(
  runner: BenchmarkRunner,
  { fixture, guests }: Lineup,
  workload: Workload,
  settings: Settings,
): Promise<void> {
  const { name: measure, title, unit } = workload;
  const windows = new Map<Contender, Window[]>();
  const load = async ({ name, address, checked }: Guest): ReturnType<Workload['run']> => {
    const run = () => checked(() => workload.run(fixture.testbed, settings, address));
    if (!SIZED.includes(name)) return run();
    const { result, window } = await fixture.pair.during(run);
    windows.set(name, [...(windows.get(name) ?? []), window]);
    return result;
  };
  await runner.make(workload, async (results, progress) => {
    record(
      results,
      await compete({ measure, unit, rounds: settings.rounds, entrants: guests, load, progress }),
    );
    for (const [name, rounds] of windows) results.load(`${title}: ${LABELS[name]}`, rounds);
  });
}

async function compareDowntimes(
  runner: BenchmarkRunner,
  events: readonly (typeof EVENTS)[number][],
  { rounds }: Settings,
): Promise<void> {
  const setUp = await runner.setUp(
    'start a cluster for Kemari and one for VirtualDomain',
    events,
    startClusters,
  );
  if (!setUp) return;
  runner.results.accel = setUp.accel;
  for (const { name, title } of events) {
    await runner.make({ name, title }, async (results, progress) => {
      const comparisons = await compete({
        ...{ measure: name, unit: 'ms', rounds, entrants: setUp.clusters, progress },
        load: async ({ downtime_ms }) => new Map([[title, await downtime_ms[name]()]]),
      });
      record(results, comparisons);
    });
  }
  await setUp.end();
}

export async function measureVersus(testbed: Testbed, wanted: Arguments, reporter: Reporter): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  const { measures, contenders } = select(wanted.only, MEASURES);
  const isSelected = ({ name }: { readonly name: string }): boolean => measures.includes(name);
  const { settings } = wanted;
  for (const { machine, prepare, workloads } of GROUPS) {
    const selected = workloads.filter(isSelected);
    if (selected.length === 0) continue;
    reporter.title(`${machine.name} guest: ${machine.memory_mib} MiB, ${machine.vcpus} vCPU`);
    const lineup = await runner.setUp('boot the protected and unprotected guests', selected, () =>
      bootLineup(testbed, {
        ...{ machine, contenders },
        prepare: async (address) => prepare?.(testbed, address),
        say: (text) => {
          reporter.say(text);
        },
      }),
    );
    if (!lineup) continue;
    runner.results.accel = (await lineup.fixture.pair.primary.status()).accel;
    for (const workload of selected) await compareRates(runner, lineup, workload, settings);
    await lineup.end();
  }
  const events = EVENTS.filter(isSelected);
  if (events.length > 0) {
    reporter.title('clusters: token 300 ms, consensus 150 ms');
    await compareDowntimes(runner, events, settings);
  }
  const { results, failures } = runner;
  return { results, failures };
}
