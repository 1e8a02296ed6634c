// npm run chaos -- --differential: applies each scenario to a tuned cluster. If that loses something, an untuned cluster
// gets the same scenario.
import type { Arguments } from '../arguments.js';
import { writeStory } from '../timeline.js';
import { play } from './play.js';
import { describeScenario, scenarioOf, type Scenario } from './scenario.js';
import { Site } from './site.js';
import { isWorse, priceOf, type Outcome } from './verdict.js';

interface Result {
  readonly step: number;
  readonly scenario: string;
  readonly has_passed: boolean;
  readonly summary: string;
}

function describeOutcome({ lost, gap_ms, fenced }: Outcome): string {
  const fencing = fenced.length > 0 ? `, fenced ${fenced.join(' and ')}` : '';
  return `${lost ? `${lost.what} lost (${lost.error.message})` : `${gap_ms} ms downtime`}${fencing}`;
}

async function playUntuned(scenario: Scenario): Promise<Outcome> {
  const site = await Site.up(scenario.topology, 'untuned');
  try {
    return await play(site, scenario);
  } finally {
    await site.lab.down();
  }
}

async function judge(scenario: Scenario, tuned: Outcome): Promise<Pick<Result, 'has_passed' | 'summary'>> {
  const summary = describeOutcome(tuned);
  if (!tuned.lost) return { has_passed: true, summary };
  const price = priceOf(scenario, tuned);
  if (price !== undefined) return { has_passed: true, summary: `${summary}; a printed price: ${price}` };
  const untuned = await playUntuned(scenario);
  return {
    has_passed: !isWorse(tuned, untuned),
    summary: `${summary}; untuned: ${describeOutcome(untuned)}`,
  };
}

/** A failure does not end the run. Each cluster ends with this process. @returns the exit code */
export async function runDifferential(wanted: Arguments): Promise<number> {
  const { seed, from, fault, minutes = Infinity, steps = Infinity } = wanted;
  const command = `npm run chaos -- --differential --seed ${seed}`;
  console.log(`seed ${seed}; to reproduce, run: ${command}`);
  const end_ms = Date.now() + minutes * 60_000;
  const results: Result[] = [];
  let site: Site | undefined;
  for (let step = from; Date.now() < end_ms && results.length < steps; step += 1) {
    const scenario = scenarioOf(seed, step);
    const name = describeScenario(scenario);
    if (!name.includes(fault)) continue;
    if (site?.topology !== scenario.topology) {
      await site?.lab.down();
      console.log(`starting and tuning ${scenario.topology}`);
      site = await Site.up(scenario.topology, 'tuned');
    }
    const began_ms = Date.now();
    const tuned: Outcome | Error = await play(site, scenario).catch(
      (error: unknown) => new Error(error instanceof Error ? error.message : String(error), { cause: error }),
    );
    const error = tuned instanceof Error ? tuned : tuned.lost?.error;
    const story =
      error && (await writeStory(site.lab, `seed ${seed}, step ${step} ${name}`, began_ms, error));
    if (tuned instanceof Error || !tuned.is_ready) {
      await site.lab.down({ keepLogs: true });
      site = undefined;
    }
    const result =
      tuned instanceof Error ? { has_passed: false, summary: tuned.message } : await judge(scenario, tuned);
    results.push({ step, scenario: name, ...result });
    console.log(
      `${String(step).padStart(4)}  ${name}: ${result.has_passed ? '' : 'FAILED: '}${result.summary}`,
    );
    if (!result.has_passed)
      console.log(
        `the event timeline is in ${story ?? ''}; to reproduce, run: ${command} --from ${step} --steps 1`,
      );
  }
  await site?.lab.down();
  const failed = results.filter(({ has_passed }) => !has_passed).length;
  console.log(`${results.length - failed} scenarios passed, ${failed} failed`);
  if (wanted.json) console.log(JSON.stringify({ seed, results }));
  return failed > 0 ? 1 : 0;
}
