// The test runner, called by run.sh.
// usage: main.ts list | names | record-durations | status test-long [ARGUMENT...] | needs SCRIPT [ARGUMENT...] | run SCRIPT [ARGUMENT...]
import { PROJECT } from '../lab/project.js';
import { DURATIONS_FILE, describeDuration, readDurations, recordDurations } from './durations.js';
import { scriptNeeds, suiteNeeds } from './needs.js';
import { readResults, withStoredResult } from './results.js';
import { elapsedSeconds, runStages, type Result } from './schedule.js';
import { SUITES, UsageError, longSuites } from './select.js';
import { fastStages, stagesOf } from './stages.js';
import { hasPassed, statusLines, statusOf } from './status.js';
import { DEFAULT_SUITE, GATE, LONG_SUITES, type Suite } from './suites.js';
import { failUnexpectedSkips, summary } from './tally.js';
import { readTree, type Tree } from './tree.js';

const USAGE = `usage: npm run test:long [-- [--resume | --status] [--gate] [SUITE...] | --list | --record-durations]
Without --gate and SUITE, all suites except default and core are selected.

--gate              Select the suites ${GATE.join(', ')}
--resume            Run only the selected suites that have not passed on this tree
--status            Show the results of the selected suites on this tree, and run nothing
--record-durations  Write the duration of each suite's last passed run to ${DURATIONS_FILE}
`;

const [command, script = '', ...args] = process.argv.slice(2);
const is_long = script === 'test-long';
const is_resumed = is_long && args.includes('--resume');
const namedSuites = () =>
  longSuites(
    args
      .filter((word) => word !== '--resume' && word !== '--status')
      .flatMap((word) => (word === '--gate' ? GATE : word)),
  );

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

function statusesOn(tree: Tree) {
  const results = readResults();
  return namedSuites().map((suite) => statusOf(suite, tree, results));
}

function selectedSuites(tree: Tree | null): Suite[] {
  if (is_resumed)
    return statusesOn(requireCheckout(tree)).flatMap((one) => (hasPassed(one) ? [] : [one.suite]));
  if (is_long) return namedSuites();
  if (args.length > 0) throw new UsageError('npm test takes no arguments; use "npm run test:long -- SUITE"');
  return [DEFAULT_SUITE];
}

function printList(): void {
  const recorded = readDurations();
  console.log(USAGE);
  for (const suite of SUITES) {
    const duration = describeDuration([suite], recorded);
    console.log(`${suite.name.padEnd(16)}  ${duration.padStart(12)}  ${suite.description}`);
  }
  console.log(`\nThe gate: ${describeDuration(longSuites(GATE), recorded)}`);
  console.log(`All long suites: ${describeDuration(LONG_SUITES, recorded)}`);
}

function record(): void {
  const names = recordDurations(SUITES, readResults());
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

async function runSuite(suite: Suite): Promise<Result[]> {
  const results = await runStages(stagesOf(suite));
  return results.map((result) => ({ ...result, ...failUnexpectedSkips(result) }));
}

async function runSuites(tree: Tree | null): Promise<Result[]> {
  const counts: Result[] = [];
  for (const suite of selectedSuites(tree)) {
    const run = () => runSuite(suite);
    counts.push(...(await (is_long ? withStoredResult(suite, tree, run) : run())));
  }
  return counts;
}

async function runTests(): Promise<void> {
  const counts = await (script === 'test-fast' ? runStages(fastStages()) : runSuites(builtTree()));
  let ok = counts.every(({ failed }) => failed === 0);
  if (is_resumed) {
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
    const { memory_mib, packages, targets } = scriptNeeds(script, args) ?? suiteNeeds(selectedSuites(tree));
    console.log([memory_mib, packages.join(' '), targets.join(' '), JSON.stringify(tree)].join('\n'));
  } else {
    await runTests();
  }
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(error.message);
  process.exitCode = 2;
}
