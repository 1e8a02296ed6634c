// npm run chaos: injects random faults under traffic. After each fault, the guest must be protected again with no lost
// or repeated replies. A power cut of either node then tests `kemari status --check`. With --admin, most steps are administrative
// actions.
import { FAST_SCRUB } from '../lab/scrub.js';
import { percentilesOf } from '../lab/traffic/answers.js';
import { ProtectedGuest } from '../scenarios/protected-guest.js';
import { ADMIN_CLUSTER } from './admin/cluster.js';
import { defaultFormat, parseArguments } from './arguments.js';
import { adminCampaign, faultCampaign, witnessCampaign } from './campaigns.js';
import { runDifferential } from './differential/run.js';
import { countChecks, describeCheck, type CheckedOutcome } from './status-check.js';
import { writeStory } from './timeline.js';
import { WITNESS_CLUSTER } from './witness/cluster.js';

/** More steps than can run in a day. */
const STEPS_MAX = 9999;

Object.assign(process.env, FAST_SCRUB);
const wanted = await parseArguments(process.argv.slice(2));
if (wanted.differential) process.exit(await runDifferential(wanted));
const {
  seed,
  minutes = Infinity,
  steps = STEPS_MAX,
  from,
  disk,
  format,
  power_cuts,
  fault,
  admin,
  compare,
  witness,
  pacemaker,
  json,
} = wanted;
const end_ms = Date.now() + minutes * 60_000;
const last = from + steps - 1;
/** The command that reproduces this run. */
const command = [
  `npm run chaos -- --seed ${seed}`,
  ...(admin ? ['--admin'] : []),
  ...(compare ? ['--compare'] : []),
  ...(witness ? ['--witness'] : []),
  ...(pacemaker === '2.1' ? [] : [`--pacemaker ${pacemaker}`]),
  ...(disk === undefined ? [] : [`--disk ${disk}`]),
  ...(format === defaultFormat(compare) ? [] : [`--format ${format}`]),
  ...(power_cuts ? [] : ['--no-power-cuts']),
  ...(fault === '' ? [] : [`--fault ${JSON.stringify(fault)}`]),
].join(' ');
console.log(`seed ${seed}; to reproduce, run: ${command}`);
const debian = pacemaker === '3.0' ? 'trixie' : undefined;
const cluster = { ...(admin && ADMIN_CLUSTER), ...(witness && WITNESS_CLUSTER) };
const guest = await ProtectedGuest.hosts({ own_clocks: true, small_directories: true, ...cluster, debian });
const run = { interrupted: false };
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => {
    run.interrupted = true;
    void guest.lab.down().then(() => process.exit(130));
  });

const outcomes: CheckedOutcome[] = [];
let failure: { step: number; fault: string; log: string } | undefined;
/** The part of the run that is in progress, for the report of a failure. */
let current = { step: from, name: 'setup', title: 'setup', began_ms: Date.now() };
try {
  const campaign = await (admin ? adminCampaign : witness ? witnessCampaign : faultCampaign)(guest, wanted);
  for (let number = from; Date.now() < end_ms && number <= last; number += 1) {
    const { name, holds_ms, inject } = campaign.step(number);
    const duration = holds_ms > 0 ? `, for ${(holds_ms / 1000).toFixed(1)} s` : '';
    current = {
      step: number,
      name,
      title: `${String(number).padStart(4)}  ${name}${duration}`,
      began_ms: Date.now(),
    };
    const outcome = await inject();
    outcomes.push(outcome);
    const { gap_ms, protected_after_ms, remarks = [], status_checks } = outcome;
    const times = `${gap_ms} ms downtime, protected after ${(protected_after_ms / 1000).toFixed(1)} s`;
    console.log(`${current.title}: ${[times, ...remarks].join(', ')}`);
    for (const check of status_checks) console.log(`        ${describeCheck(check)}`);
  }
  current = { ...current, name: 'final check', title: 'final check' };
  const summary = await campaign.finish();
  if (summary !== undefined) console.log(summary);
} catch (error) {
  if (!run.interrupted) {
    const { step, name, title, began_ms } = current;
    const log = await writeStory(guest.lab, `seed ${seed}, step ${title.trim()}`, began_ms, error);
    failure = { step, fault: name, log };
    console.log(`${title}: FAILED: ${error instanceof Error ? error.message : String(error)}`);
    console.log(`the event timeline is in ${log}; to reproduce, run: ${command} --from ${step}`);
  }
} finally {
  await guest.lab.down({ keepLogs: failure !== undefined });
}
const status_check = countChecks(outcomes.flatMap(({ status_checks }) => status_checks));
console.log(
  `kemari status --check passed ${status_check.passed} times and refused ${status_check.refused} times; ` +
    `the guest survived ${status_check.power_cuts} power cuts after it, ${status_check.power_cuts_during_faults} of them during a fault` +
    (admin ? `, and ${status_check.restarts} restarts of the cluster` : ''),
);
const gaps = percentilesOf(outcomes.map(({ gap_ms }) => gap_ms));
console.log(
  `${outcomes.length} ${admin ? 'steps' : 'faults'} survived, ${failure ? 1 : 0} failed; downtime: p50 ${gaps.p50} ms, longest ${gaps.max} ms`,
);
if (json) console.log(JSON.stringify({ seed, outcomes, failure: failure ?? null, status_check }));
process.exitCode = failure ? 1 : 0;
