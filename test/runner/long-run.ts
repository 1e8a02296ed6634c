// Runs the stages of `npm run test:long`. Each stage has a log, and its result is stored as soon as it ends.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, freemem } from 'node:os';
import { dirname, join } from 'node:path';
import { PROJECT } from '../lab/project.js';
import { readDurations } from './durations.js';
import { runJobs } from './jobs.js';
import { CORES_MAX, jobsOf, type SuiteJob, type Work } from './plan.js';
import { withStoredResult } from './results.js';
import { elapsedSeconds, runQuietly, runStages, type Result, type Stage } from './schedule.js';
import { buildForHostVm, type SuiteStage } from './stages.js';
import type { Suite } from './suites.js';
import { failUnexpectedSkips, stageFailure, type Count } from './tally.js';
import type { Tree } from './tree.js';

const PROGRESS_INTERVAL_MS = 120_000;
const FAILURE_LINES = 40;

const logOf = (name: string): string => `cache/logs/${name}.log`;

function emptyLog(name: string): string {
  const log = join(PROJECT, logOf(name));
  mkdirSync(dirname(log), { recursive: true });
  writeFileSync(log, '');
  return log;
}

function lastLines(name: string, count: number): string {
  return readFileSync(join(PROJECT, logOf(name)), 'utf8')
    .trimEnd()
    .split('\n')
    .slice(-count)
    .join('\n');
}

/** Adds the log and the stored result. An exception fails only this stage. */
function recorded(suite: Suite, stage: SuiteStage, built: Tree | null): Stage {
  const run: Stage['run'] = (execute) =>
    withStoredResult(suite, stage, built, async (): Promise<Count> => {
      try {
        return failUnexpectedSkips(await stage.run(execute));
      } catch (error) {
        console.error(error);
        return stageFailure(String(error));
      }
    });
  return { ...stage, log: emptyLog(stage.name), run };
}

/** Prints only the progress, because the output of two stages would mix. */
async function runBesideOthers(stage: Stage): Promise<Result> {
  const { name } = stage;
  console.log(`\n=== ${name} (${elapsedSeconds()} s) writes to ${logOf(name)}`);
  const timer = setInterval(() => {
    console.log(`    ${name} (${elapsedSeconds()} s): ${lastLines(name, 1).slice(0, 120)}`);
  }, PROGRESS_INTERVAL_MS);
  const result = await runQuietly(stage);
  clearInterval(timer);
  console.log(`\n=== ${name} (${elapsedSeconds()} s): ${result.passed} passed, ${result.failed} failed`);
  if (result.failed > 0) console.log(`The end of ${logOf(name)}:\n${lastLines(name, FAILURE_LINES)}`);
  return result;
}

/** @param built the tree from which the setup has built the programs */
export async function runLong(works: readonly Work[], built: Tree | null): Promise<Result[]> {
  const durations = readDurations();
  const jobs = works.flatMap((work) => jobsOf(work, durations));
  const capacity = { cores: Math.min(availableParallelism(), CORES_MAX), memory_mib: freemem() / 2 ** 20 };
  const one_core = jobs.filter(({ is_one_core }) => is_one_core);
  const may_overlap = capacity.cores > 1 && one_core.length > 1;
  let build: Promise<unknown> | undefined;
  const results: Result[] = [];
  await runJobs(jobs, capacity, async (job: SuiteJob): Promise<void> => {
    const stages = job.stages.map((stage) => recorded(job.suite, stage, built));
    if (!job.is_one_core || !may_overlap) {
      results.push(...(await runStages(stages)));
      return;
    }
    // The compiler would take the core of a running host VM. If this build fails, each stage reports the error itself.
    build ??= runStages(buildForHostVm(one_core.map(({ suite }) => suite)));
    await build;
    for (const stage of stages) results.push(await runBesideOthers(stage));
  });
  return results;
}
