// The test runner, called by run.sh.
// usage: main.ts list | needs SCRIPT [ARGUMENT...] | run SCRIPT [SUITE...]
import { scriptNeeds, suiteNeeds } from './needs.js';
import { elapsedSeconds, runStages, type Result } from './schedule.js';
import { UsageError, longSuites } from './select.js';
import { fastStages, stagesOf } from './stages.js';
import { DEFAULT_SUITE, LONG_SUITES, type Suite } from './suites.js';
import { failUnexpectedSkips, summary } from './tally.js';

const [command, script = '', ...args] = process.argv.slice(2);

function selectedSuites(): Suite[] {
  if (script === 'test-long') return longSuites(args);
  if (args.length > 0) throw new UsageError('npm test takes no arguments; use "npm run test:long -- SUITE"');
  return [DEFAULT_SUITE];
}

async function runTests(): Promise<void> {
  const fast = script === 'test-fast';
  const counts: Result[] = [];
  for (const stages of fast ? [fastStages()] : selectedSuites().map(stagesOf)) {
    for (const result of await runStages(stages)) {
      counts.push(fast ? result : { ...result, ...failUnexpectedSkips(result) });
    }
  }
  console.log(`\n${summary(counts, elapsedSeconds()).join('\n')}`);
  process.exitCode = counts.every(({ failed }) => failed === 0) ? 0 : 1;
}

try {
  if (command === 'list') {
    console.log('usage: npm run test:long [-- SUITE... | --list]\nWithout arguments, all suites run.\n');
    for (const { name, description } of LONG_SUITES) console.log(`${name.padEnd(13)} ${description}`);
  } else if (command === 'needs') {
    const { memory_mib, packages, targets } = scriptNeeds(script, args) ?? suiteNeeds(selectedSuites());
    console.log([memory_mib, packages.join(' '), targets.join(' ')].join('\n'));
  } else {
    await runTests();
  }
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(error.message);
  process.exitCode = 2;
}
