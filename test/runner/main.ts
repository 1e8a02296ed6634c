// The test runner, called by run.sh.
// usage: main.ts list | names | record-durations | status test-long [ARGUMENT...] | needs SCRIPT [ARGUMENT...] | run SCRIPT [ARGUMENT...]
import { PROJECT } from '../lab/project.js';
import { DURATIONS_FILE, readDurations, recordDurations, withResults } from './durations.js';
import { runLong } from './long-run.js';
import { scriptNeeds, suiteNeeds } from './needs.js';
import { describeWallTime, type Work } from './plan.js';
import { ALL_SUITES, GATE } from './release.js';
import { readResults } from './results.js';
import { oldestWithin, parseMinutes } from './rotation.js';
import { elapsedSeconds, runStages, type Result } from './schedule.js';
import { SUITES, UsageError, longSuites, selectSuites } from './select.js';
import { fastStages, stagesOf } from './stages.js';
import { hasPassed, statusLines, statusOf, type SuiteStatus } from './status.js';
import { DEFAULT_SUITE, LONG_SUITES, type Suite } from './suites.js';
import { failUnexpectedSkips, summary } from './tally.js';
import { readTree, type Tree } from './tree.js';

const USAGE = `usage: npm run test:long [-- [--resume | --status] [--all | --oldest MINUTES | [--release] [SUITE...]] | --list | --record-durations]
Without a selection, all long suites are selected: all suites except default, core, fuzz and chaos-*.

--release           Select the release gate: ${GATE.join(', ')}
--all               Select all suites except core, which only repeats their tests
--oldest MINUTES    Select the suites whose last pass is the oldest, as many as fit into that time
--resume            Run only the stages that have not passed on this tree
--status            Show the results of the selected suites on this tree, and run nothing
--record-durations  Write the duration, the commit and the time of each suite's last pass to ${DURATIONS_FILE}
`;

const [command, script = '', ...args] = process.argv.slice(2);
const is_long = script === 'test-long';
const is_resumed = is_long && args.includes('--resume');
const wholeSuite = (suite: Suite): Work => ({ suite, stages: stagesOf(suite) });

function select(): Work[] {
  const words = args.filter((word) => word !== '--resume' && word !== '--status');
  if (!words.some((word) => word.startsWith('--oldest'))) return selectSuites(words).map(wholeSuite);
  const works = ALL_SUITES.map(wholeSuite);
  return oldestWithin(parseMinutes(words), works, withResults(readDurations(), works, readResults()));
}

/** Each pass changes what `--oldest` selects, so a run keeps its first selection. */
let selection: Work[] | undefined;
const namedWork = (): Work[] => (selection ??= select());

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
  return namedWork().map((work) => statusOf(work, tree, results));
}

function selectedWork(tree: Tree | null): Work[] {
  if (is_resumed)
    return statusesOn(requireCheckout(tree))
      .filter((status) => !hasPassed(status))
      .map(({ suite, pending }) => ({ suite, stages: pending }));
  if (is_long) return namedWork();
  if (args.length > 0) throw new UsageError('npm test takes no arguments; use "npm run test:long -- SUITE"');
  return [wholeSuite(DEFAULT_SUITE)];
}

function printList(): void {
  const recorded = readDurations();
  const wallTime = (suites: readonly Suite[]): string => describeWallTime(suites.map(wholeSuite), recorded);
  console.log(USAGE);
  for (const suite of SUITES) {
    const pass = recorded[suite.name];
    const last = pass === undefined ? '' : `${pass.time.slice(0, 10)} ${pass.commit}`;
    console.log(
      `${suite.name.padEnd(16)}  ${wallTime([suite]).padStart(12)}  ${last.padEnd(19)}  ${suite.description}`,
    );
  }
  console.log('\nThe expected wall time on two cores, without the setup:');
  console.log(`The release gate: ${wallTime(longSuites(GATE))}`);
  console.log(`All long suites: ${wallTime(LONG_SUITES)}`);
  console.log(`Everything: ${wallTime(ALL_SUITES)}`);
}

function record(): void {
  const names = recordDurations(SUITES.map(wholeSuite), readResults());
  if (names.length === 0)
    throw new UsageError(
      'no duration was recorded, because no suite has passed in this checkout since its recorded pass; run "npm run test:long -- SUITE" first',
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
  if (is_resumed || (tree !== null && args.some((word) => /^--(?:release|all|oldest)/.test(word)))) {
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
