// npm run demo [-- --json]: shows a guest surviving the failure of its host.
import { Lab } from '../lab/lab.js';
import { Reporter } from './reporter.js';
import { summarize } from './result.js';
import { DEMO_CLUSTER, DemoScenario } from './scenario.js';

const json = process.argv.includes('--json');
const unknown = process.argv.slice(2).find((argument) => argument !== '--json');
if (unknown !== undefined) {
  console.error(`unknown argument ${unknown}; usage: npm run demo [-- --json]`);
  process.exit(2);
}

const reporter = new Reporter();
let lab: Lab | undefined;
const run = { interrupted: false };

// A cluster that is still starting stops when this process exits; see hub.sh.
async function interrupt(signal: NodeJS.Signals): Promise<void> {
  if (run.interrupted) return;
  run.interrupted = true;
  reporter.say(`${signal}: cleaning up`);
  await lab?.down();
  process.exit(130);
}
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => void interrupt(signal));

try {
  lab = await reporter.wait('bring up two hosts and a quorum device', Lab.up(DEMO_CLUSTER));
  const { result, survivor } = await new DemoScenario(lab, reporter).run();
  await reporter.wait('clean up', lab.down());
  const kept = summarize(reporter, result, survivor);
  process.exitCode = kept ? 0 : 1;
  if (json) console.log(JSON.stringify(result));
} catch (error) {
  // Ignore errors caused by the interrupt.
  if (!run.interrupted) {
    for (let cause = error; cause instanceof Error; cause = cause.cause) reporter.say(cause.message);
    if (lab) {
      await lab.down({ keepLogs: true });
      reporter.say(`the demo failed; the hosts' logs are in ${lab.run}`);
    }
    if (json) console.log(JSON.stringify({ failed: error instanceof Error ? error.message : String(error) }));
    process.exitCode = 1;
  }
}
