// npm run chaos: injects random faults under traffic. After each fault, the guest must be protected again with no lost
// or repeated replies.
import { percentilesOf } from '../lab/traffic/answers.js';
import { ProtectedGuest } from '../scenarios/protected-guest.js';
import { parseArguments } from './arguments.js';
import { injectFault, type Outcome } from './inject.js';
import { planOf } from './plan.js';
import { writeStory } from './timeline.js';
import { injectFaultWithWrites, shutDownAndCheckDisk } from './databases.js';

/** More steps than can run in a day. */
const STEPS_MAX = 9999;

const wanted = await parseArguments(process.argv.slice(2));
const { seed, minutes = Infinity, steps = STEPS_MAX, from, disk, fault, json } = wanted;
const end_ms = Date.now() + minutes * 60_000;
const last = from + steps - 1;
/** The command that reproduces this run. */
const command = [
  `npm run chaos -- --seed ${seed}`,
  ...(disk === undefined ? [] : [`--disk ${disk}`]),
  ...(fault === '' ? [] : [`--fault ${JSON.stringify(fault)}`]),
].join(' ');
console.log(`seed ${seed}; to reproduce, run: ${command}`);
const guest = await ProtectedGuest.hosts({ own_clocks: true });
const run = { interrupted: false };
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => {
    run.interrupted = true;
    void guest.lab.down().then(() => process.exit(130));
  });

const outcomes: Outcome[] = [];
let failure: { step: number; fault: string; log: string } | undefined;
try {
  await (disk === undefined ? guest.create() : guest.createWithDatabases(disk));
  for (let number = from; Date.now() < end_ms && number <= last && !failure; number += 1) {
    const step = planOf(seed, number, fault);
    const began_ms = Date.now();
    const title = `${String(number).padStart(4)}  ${step.fault.name}, for ${(step.holds_ms / 1000).toFixed(1)} s`;
    try {
      const outcome = await (disk === undefined ? injectFault : injectFaultWithWrites)(
        guest,
        step.fault,
        step,
      );
      outcomes.push(outcome);
      console.log(
        `${title}: ${outcome.gap_ms} ms downtime, protected after ${(outcome.protected_after_ms / 1000).toFixed(1)} s`,
      );
    } catch (error) {
      if (run.interrupted) break;
      const log = await writeStory(guest.lab, `seed ${seed}, step ${title.trim()}`, began_ms, error);
      failure = { step: number, fault: step.fault.name, log };
      console.log(`${title}: FAILED: ${error instanceof Error ? error.message : String(error)}`);
      console.log(`the event timeline is in ${log}; to reproduce, run: ${command} --from ${number}`);
    }
  }
  if (disk !== undefined && !failure && !run.interrupted) {
    await shutDownAndCheckDisk(guest, disk);
    console.log('guest shut down: the disks match and the file system is clean');
  }
} finally {
  await guest.lab.down({ keepLogs: failure !== undefined });
}
const gaps = percentilesOf(outcomes.map(({ gap_ms }) => gap_ms));
console.log(
  `${outcomes.length} faults survived, ${failure ? 1 : 0} failed; downtime: p50 ${gaps.p50} ms, longest ${gaps.max} ms`,
);
if (json) console.log(JSON.stringify({ seed, outcomes, failure: failure ?? null }));
process.exitCode = failure ? 1 : 0;
