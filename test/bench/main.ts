// npm run bench [-- --quick] [--json] [--only NAME] [--sync-mode MODE]: protection overhead.
// npm run bench -- --agent [--quick] [--json] [--only NAME]: agent overhead.
// npm run bench -- --bulk [--quick] [--json] [--only NAME]: guests that read, write and serve large files.
// npm run bench -- --cluster [--quick] [--json] [--only NAME]: failover and switchover downtime.
// npm run bench -- --outage [--quick] [--json] [--only NAME] [--skip NAME] [--pacemaker 3.0]: the gap before and after kemari tune.
// npm run bench -- --kvm [--quick] [--json] [--only NAME]: KVM events per checkpoint, and the pause with tracker=kvm-log.
// npm run bench -- --machines [--quick] [--json] [--only NAME]: the pause by chipset, vCPUs, accelerator and QEMU version.
// npm run bench -- --versus [--quick] [--json] [--only NAME]: comparison with COLO and VirtualDomain.
// npm run bench -- --density [--quick] [--json] [--only NAME]: the cost of idle VMs, and concurrent initial syncs.
// npm run bench -- --heavy [--quick] [--json] [--only NAME]: guests that write to gigabytes of memory.
// npm run bench -- --large [--quick] [--json] [--only NAME]: guests that write a few pages all over a large memory.
// npm run bench -- --site [--quick] [--json] [--only NAME]: slow and sparse disks, large guests and a distant secondary.
// npm run bench -- --xen [--quick] [--json] [--only NAME]: the checkpoint pause on Xen, compared with xl remus.
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { hasKvm, isInHostVm } from '../host-vm/host-vm.js';
import { holdLogs } from '../lab/held-logs.js';
import { Lab } from '../lab/lab.js';
import { PROJECT } from '../lab/project.js';
import { Reporter } from '../demo/reporter.js';
import { AGENT } from './agent/measure.js';
import { measureAgent } from './agent/run.js';
import { USAGE, UsageError, parseArguments, type Arguments, type Subject } from './arguments.js';
import { messagesOf } from './runner.js';
import { bulkTable } from './bulk/outcome.js';
import { measureBulk } from './bulk/run.js';
import { BULK } from './bulk/selection.js';
import { CLUSTER } from './cluster/measure.js';
import { measureCluster } from './cluster/run.js';
import { DENSITY } from './density/measure.js';
import { HEAVY, measureHeavy } from './heavy/run.js';
import { costsTable, workTable } from './heavy/table.js';
import { KVM } from './kvm/measure.js';
import { measureKvm, rerunInHostVm } from './kvm/run.js';
import { measureLarge } from './large/run.js';
import { LARGE } from './large/selection.js';
import { collectionsTable, largeTable } from './large/table.js';
import { MACHINES, measureMachines } from './machines/run.js';
import { machinesTable } from './machines/table.js';
import { NAMES } from './measures/all.js';
import { OUTAGE, measureOutage } from './outage/run.js';
import { evaluate, measuresOf } from './report/fields.js';
import { plot } from './report/plot.js';
import { checkpointsTable, detailsTable, pausesTable, spreadsTable, targetsTable } from './report/table.js';
import { measureAll, type Run } from './run.js';
import { SITE, measureSite } from './site/run.js';
import { Testbed } from './testbed/testbed.js';
import { plotComparisons } from './versus/plot.js';
import { VERSUS, measureVersus } from './versus/run.js';
import { comparisonTable } from './versus/table.js';
import { XEN, measureXen, rerunInDom0 } from './xen/run.js';

const OUTPUT = join(PROJECT, 'cache/bench');

/** The benchmark names for each subject. */
const MEASURES: Readonly<Record<Subject, readonly string[]>> = {
  engine: NAMES,
  agent: AGENT.map(({ name }) => name),
  bulk: BULK,
  cluster: CLUSTER.map(({ name }) => name),
  density: DENSITY.map(({ name }) => name),
  heavy: HEAVY,
  kvm: KVM.map(({ name }) => name),
  large: LARGE,
  machines: MACHINES.map(({ name }) => name),
  outage: OUTAGE,
  site: SITE.map(({ name }) => name),
  versus: VERSUS,
  xen: XEN.map(({ name }) => name),
};

function parseArgumentsOrExit(): Arguments {
  if (process.argv.includes('--help')) {
    console.log(USAGE);
    process.exit(0);
  }
  try {
    return parseArguments(process.argv.slice(2), MEASURES);
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    console.error(error.message);
    process.exit(2);
  }
}

const wanted = parseArgumentsOrExit();
const reporter = new Reporter();
if (wanted.subject === 'kvm' && !hasKvm() && !isInHostVm()) {
  reporter.say('KVM cannot boot Linux on this machine; starting the host VM');
  process.exit(await rerunInHostVm(fileURLToPath(import.meta.url), process.argv.slice(2)));
}
if (wanted.subject === 'xen' && !isInHostVm()) {
  await warnWhenBusy();
  reporter.say('starting the Xen host VM');
  process.exit(await rerunInDom0(fileURLToPath(import.meta.url), process.argv.slice(2)));
}
const started_ms = Date.now();
let place: Lab | Testbed | undefined;
const state = { interrupted: false };
const releaseLogs = holdLogs();
process.on('exit', (code) => {
  releaseLogs(code !== 0 && !state.interrupted);
});

async function interrupt(signal: NodeJS.Signals): Promise<void> {
  if (state.interrupted) return;
  state.interrupted = true;
  reporter.say(`${signal}: cleaning up`);
  await place?.down();
  process.exit(130);
}
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => void interrupt(signal));

/** Warns if other CPU load is likely to distort the results. */
async function warnWhenBusy(): Promise<void> {
  const [minute = '0'] = (await readFile('/proc/loadavg', 'utf8')).split(' ');
  if (Number(minute) <= cpus().length / 2) return;
  reporter.say(
    `this machine is busy (load ${minute} on ${cpus().length} CPUs): results will understate performance`,
  );
}

async function report({ results, failures }: Run): Promise<void> {
  const { rows, pauses, checkpoints, comparisons, heavy, large, bulk, machines } = results;
  const { collections, figures, reasons, accel } = results;
  // Metrics of other subjects appear only in the JSON, as not measured.
  const verdicts = evaluate(figures).filter(({ field }) =>
    measuresOf(field).some((name) => MEASURES[wanted.subject].includes(name)),
  );
  const section = (title: string, some: readonly unknown[], table: () => string): void => {
    if (some.length === 0) return;
    reporter.title(title);
    console.log(table());
  };
  section('Checkpoint pause by phase, ms: p50 / p99', pauses, () => pausesTable(pauses));
  section('Checkpoints and engine resource usage (primary + secondary)', checkpoints, () =>
    checkpointsTable(checkpoints),
  );
  section('Bulk loads: median (min - max); CPU time of QEMU + primary + secondary', bulk, () =>
    bulkTable(bulk),
  );
  section("Halted guest, ms: median pause (QEMU's CPU time per checkpoint)", machines, () =>
    machinesTable(machines),
  );
  section('Workloads: median (min - max) over all rounds', rows, () =>
    wanted.subject === 'engine' || wanted.subject === 'site' ? detailsTable(rows) : spreadsTable(rows),
  );
  section('Comparison: median (share of unprotected)', comparisons, () => comparisonTable(comparisons));
  const costs = heavy.filter(({ cost }) => cost);
  section('Cost per replicated page', costs, () => costsTable(costs));
  const work = heavy.filter(({ work, error }) => work ?? error);
  section('Heavy loads: median (min - max)', work, () => workTable(work));
  section('Large guests: median (min - max)', large, () => largeTable(large));
  section('The tracker alone, per collection: median (min - max)', collections, () =>
    collectionsTable(collections),
  );
  reporter.title('Results and targets');
  console.log(targetsTable(verdicts));
  const accelerator = `${accel ?? 'none'}${isInHostVm() ? ' (nested in the host VM)' : ''}`;
  reporter.say(`accelerator: ${accelerator}`);
  const run = {
    seconds: Math.round((Date.now() - started_ms) / 1000),
    quick: wanted.quick,
    rounds: wanted.settings.rounds,
    sync_mode: wanted.sync_mode ?? 'default',
    ...(wanted.subject === 'outage' ? { pacemaker: wanted.pacemaker } : {}),
    accel: accel ?? null,
    host_vm: isInHostVm(),
    processors: cpus().length,
    processor: cpus()[0]?.model ?? 'unknown',
  };
  await mkdir(OUTPUT, { recursive: true });
  const picture = join(OUTPUT, 'bench.svg');
  const title = `Kemari, ${run.rounds} rounds, ${accelerator}, ${run.processors} × ${run.processor}`;
  await writeFile(
    picture,
    wanted.subject === 'versus' ? plotComparisons(comparisons, title) : plot(verdicts, title),
  );
  const result = {
    ...figures,
    reasons,
    failures,
    run,
    loads: rows,
    pauses,
    checkpoints,
    comparisons,
    heavy,
    large,
    collections,
    bulk,
    machines,
  };
  await writeFile(join(OUTPUT, 'bench.json'), `${JSON.stringify(result, undefined, 2)}\n`);
  reporter.say(`chart written to ${picture}; total time ${run.seconds} s`);
  for (const failure of failures) reporter.verdict(false, failure);
  process.exitCode = failures.length === 0 ? 0 : 1;
  if (wanted.json) console.log(JSON.stringify(result));
}

/** Starts the test hosts and runs the selected benchmarks. */
async function measure(): Promise<Run> {
  if (wanted.subject === 'cluster') return await measureCluster(CLUSTER, wanted, reporter);
  if (wanted.subject === 'density') return await measureCluster(DENSITY, wanted, reporter);
  if (wanted.subject === 'outage') return await measureOutage(wanted, reporter);
  if (wanted.subject === 'agent') {
    const lab = await reporter.wait('start a two-node cluster', Lab.up());
    place = lab;
    return await measureAgent(lab, wanted, reporter);
  }
  const testbed = await reporter.wait('start two hosts and a client', Testbed.up());
  place = testbed;
  if (wanted.subject === 'bulk') return await measureBulk(testbed, wanted, reporter);
  if (wanted.subject === 'heavy') return await measureHeavy(testbed, wanted, reporter);
  if (wanted.subject === 'large') return await measureLarge(testbed, wanted, reporter);
  if (wanted.subject === 'machines') return await measureMachines(testbed, wanted, reporter);
  if (wanted.subject === 'site') return await measureSite(testbed, wanted, reporter);
  if (wanted.subject === 'versus') return await measureVersus(testbed, wanted, reporter);
  if (wanted.subject === 'xen') return await measureXen(testbed, wanted, reporter);
  return await (wanted.subject === 'kvm' ? measureKvm : measureAll)(testbed, wanted, reporter);
}

try {
  if (!isInHostVm()) await warnWhenBusy();
  const run = await measure();
  await place?.down({ keepLogs: run.failures.length > 0 });
  if (run.failures.length > 0 && place) reporter.say(`the logs are in ${place.run}`);
  await report(run);
} catch (error) {
  // Ignore errors caused by the interrupt.
  if (!state.interrupted) {
    reporter.say(messagesOf(error));
    await place?.down({ keepLogs: true });
    if (place) reporter.say(`the logs are in ${place.run}`);
    if (wanted.json) console.log(JSON.stringify({ failed: messagesOf(error) }));
    process.exitCode = 1;
  }
}
