// Stores the result of each stage of a long suite with the digest of the files that it depends on.
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as v from 'valibot';
import { PROJECT } from '../lab/project.js';
import type { SuiteStage } from './stages.js';
import type { Suite } from './suites.js';
import type { Count } from './tally.js';
import { digestFor, readTree, type Tree } from './tree.js';

/** One JSON object on each line, oldest first. */
const FILE = join(PROJECT, 'cache/long-results.jsonl');

const stageResult = v.object({
  /** `SUITE/STAGE` */
  stage: v.string(),
  digest: v.string(),
  commit: v.string(),
  /** The end of the run, in ISO 8601 format. */
  time: v.pipe(v.string(), v.isoTimestamp()),
  duration_s: v.number(),
  passed: v.number(),
  failed: v.number(),
  skips: v.array(v.object({ test: v.string(), reason: v.optional(v.string()) })),
});
export type StageResult = v.InferOutput<typeof stageResult>;
const line = v.pipe(v.string(), v.parseJson(), stageResult);

/** Ignores lines of another format. A full disk or a power cut can also truncate a line. */
export function readResults(): StageResult[] {
  const lines = existsSync(FILE) ? readFileSync(FILE, 'utf8').split('\n') : [];
  return lines.map((text) => v.safeParse(line, text)).flatMap((one) => (one.success ? [one.output] : []));
}

/** The time during which at least one of the stages ran. */
export function wallSeconds(results: readonly StageResult[]): number {
  const spans = results
    .map(({ time, duration_s }) => ({ end_s: Date.parse(time) / 1000, duration_s }))
    .map(({ end_s, duration_s }) => ({ start_s: end_s - duration_s, end_s }))
    .sort((a, b) => a.start_s - b.start_s);
  let total_s = 0;
  let covered_s = -Infinity;
  for (const { start_s, end_s } of spans) {
    total_s += Math.max(0, end_s - Math.max(start_s, covered_s));
    covered_s = Math.max(covered_s, end_s);
  }
  return Math.round(total_s);
}

/** Runs `stage` and stores its result, unless its files differ from `built` before or after the run. */
export async function withStoredResult(
  suite: Suite,
  stage: SuiteStage,
  built: Tree | null,
  run: () => Promise<Count>,
): Promise<Count> {
  const before = readTree(PROJECT, [suite]);
  const start_s = process.uptime();
  const count = await run();
  const duration_s = Math.round(process.uptime() - start_s);
  const time = new Date().toISOString();
  const after = readTree(PROJECT, [suite]);
  if (built === null || before === null || after === null) {
    console.error(`The result of ${stage.name} is not stored, because ${PROJECT} is not a Git checkout.`);
    return count;
  }
  const digest = digestFor(suite, stage.scope, built);
  if ([before, after].some((tree) => digestFor(suite, stage.scope, tree) !== digest)) {
    console.error(
      `The result of ${stage.name} is not stored, because files changed after the run started. Run the suite again.`,
    );
    return count;
  }
  const result: StageResult = {
    stage: stage.name,
    digest,
    commit: built.commit,
    time,
    duration_s,
    passed: count.passed,
    failed: count.failed,
    skips: count.skips.map(({ test, reason }) => ({ test, reason })),
  };
  // The leading newline ends a truncated line.
  appendFileSync(FILE, `\n${JSON.stringify(result)}`);
  return count;
}
