// The test runner, called by run.sh.
// usage: main.ts list | names | record-durations | status test-long [ARGUMENT...] | needs SCRIPT [ARGUMENT...] | run SCRIPT [ARGUMENT...]
import { PROJECT } from '../lab/project.js';
import { DURATIONS_FILE, readDurations, recordDurations } from './durations.js';
import { runLong } from './long-run.js';
import { scriptNeeds, suiteNeeds } from './needs.js';
import { describeWallTime, type Work } from './plan.js';
import { RELEASE_SUITES } from './release.js';
import { readResults } from './results.js';
import { elapsedSeconds, runStages, type Result } from './schedule.js';
import { SUITES, UsageError, longSuites, selectSuites } from './select.js';
import { fastStages, stagesOf } from './stages.js';
import { hasPassed, statusLines, statusOf, type SuiteStatus } from './status.js';
import { DEFAULT_SUITE, GATE, LONG_SUITES, type Suite } from './suites.js';
import { failUnexpectedSkips, summary } from './tally.js';
import { readTree, type Tree } from './tree.js';

const USAGE = `usage: npm run test:long [-- [--resume | --status] [--gate | --release] [SUITE...] | --list | --record-durations]
Without a selection, all long suites are selected: all suites except default, core, fuzz and chaos-*.

--gate              Select the suites ${GATE.join(', ')}
--release           Select all suites except core, which only repeats their tests
--resume            Run only the stages that have not passed on this tree
--status            Show the results of the selected suites on this tree, and run nothing
--record-durations  Write the duration of each suite's last passed run to ${DURATIONS_FILE}
`;

const [command, script = '', ...args] = process.argv.slice(2);
const is_long = script === 'test-long';
const is_resumed = is_long && args.includes('--resume');
const namedSuites = (): Suite[] =>
  selectSuites(args.filter((word) => word !== '--resume' && word !== '--status'));
const wholeSuite = (suite: Suite): Work => ({ suite, stages: stagesOf(suite) });

/** The tree before the build. `needs` prints it, and run.sh passes it to `run`. */
function builtTree(): Tree | null {
  if (!is_long) return null;
  const given = command === 'run' ? process.env['KEMARI_BUILT_TREE'] : undefined;
  return given === undefined ? readTree(PROJECT) : (JSON.parse(given) as Tree | null);
}

function requireCheckout(tree: Tree | null): Tree {
  if (tree !== null) return tree;
  throw new UsageError(`no results are stored, because ${PROJECT} is not a Git checkout; use a clone`);
}

function statusesOn(tree: Tree): SuiteStatus[] {
  const results = readResults();
  return namedSuites().map((suite) => statusOf(wholeSuite(suite), tree, results));
}

function selectedWork(tree: Tree | null): Work[] {
  if (is_resumed)
    return statusesOn(requireCheckout(tree))
      .filter((status) => !hasPassed(status))
      .map(({ suite, pending }) => ({ suite, stages: pending }));
  if (is_long) return namedSuites().map(wholeSuite);
  if (args.length > 0) throw new UsageError('npm test takes no arguments; use "npm run test:long -- SUITE"');
  return [wholeSuite(DEFAULT_SUITE)];
}

function printList(): void {
  const recorded = readDurations();
  const wallTime = (suites: readonly Suite[]): string => describeWallTime(suites.map(wholeSuite), recorded);
  console.log(USAGE);
  for (const suite of SUITES)
    console.log(`${suite.name.padEnd(16)}  ${wallTime([suite]).padStart(12)}  ${suite.description}`);
  console.log('\nThe expected wall time on two cores, without the setup:');
  console.log(`The gate: ${wallTime(longSuites(GATE))}`);
  console.log(`All long suites: ${wallTime(LONG_SUITES)}`);
  console.log(`The release: ${wallTime(RELEASE_SUITES)}`);
}

function record(): void {
  const names = recordDurations(SUITES.map(wholeSuite), readResults());
  if (names.length === 0)
    throw new UsageError(
      'no duration was recorded, because no suite has passed in this checkout; run "npm run test:long -- SUITE" first',
    );
  console.log(`Recorded the durations of ${names.join(', ')} in ${DURATIONS_FILE}.`);
}

/** @returns whether all named suites have passed */
function printStatus(tree: Tree): boolean {
  const statuses = statusesOn(tree);
  console.log(statusLines(statuses, tree).join('\n'));
  return statuses.every(hasPassed);
}

async function runSuites(tree: Tree | null): Promise<Result[]> {
  const works = selectedWork(tree);
  if (is_long) return runLong(works, tree);
  const results = await runStages(works.flatMap(({ stages }) => stages));
  return results.map((result) => ({ ...result, ...failUnexpectedSkips(result) }));
}

async function runTests(): Promise<void> {
  const tree = builtTree();
  const counts = await (script === 'test-fast' ? runStages(fastStages()) : runSuites(tree));
  let ok = counts.every(({ failed }) => failed === 0);
  if (is_resumed || (tree !== null && args.includes('--release'))) {
    console.log();
    // The tree is read again, because a change during the run outdates the results.
    ok = printStatus(requireCheckout(readTree(PROJECT))) && ok;
  }
  console.log(`\n${summary(counts, elapsedSeconds()).join('\n')}`);
  process.exitCode = ok ? 0 : 1;
}

try {
  if (command === 'list') {
    printList();
  } else if (command === 'names') {
    console.log(JSON.stringify(LONG_SUITES.map(({ name }) => name)));
  } else if (command === 'record-durations') {
    record();
  } else if (command === 'status') {
    process.exitCode = printStatus(requireCheckout(readTree(PROJECT))) ? 0 : 1;
  } else if (command === 'needs') {
    const tree = builtTree();
    const { memory_mib, packages, targets } =
      scriptNeeds(script, args) ?? suiteNeeds(selectedWork(tree).map(({ suite }) => suite));
    console.log([memory_mib, packages.join(' '), targets.join(' '), JSON.stringify(tree)].join('\n'));
  } else {
    await runTests();
  }
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(error.message);
  process.exitCode = 2;
}
