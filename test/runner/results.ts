// Stores the result of each long suite with the digest of the files that it depends on.
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as v from 'valibot';
import { PROJECT } from '../lab/project.js';
import type { Suite } from './suites.js';
import type { Count } from './tally.js';
import { digestFor, readTree, type Tree } from './tree.js';

/** One JSON object on each line, oldest first. */
const FILE = join(PROJECT, 'cache/long-results.jsonl');

const suiteResult = v.object({
  suite: v.string(),
  digest: v.string(),
  commit: v.string(),
  /** The end of the run, in ISO 8601 format. */
  time: v.string(),
  duration_s: v.number(),
  passed: v.number(),
  failed: v.number(),
  skips: v.array(v.object({ test: v.string(), reason: v.optional(v.string()) })),
});
export type SuiteResult = v.InferOutput<typeof suiteResult>;
const line = v.pipe(v.string(), v.parseJson(), suiteResult);

/** Ignores invalid lines. A full disk or a power cut can truncate a line. */
export function readResults(): SuiteResult[] {
  const lines = existsSync(FILE) ? readFileSync(FILE, 'utf8').split('\n') : [];
  return lines.map((text) => v.safeParse(line, text)).flatMap((one) => (one.success ? [one.output] : []));
}

/** Runs `suite` and stores its result, unless the tree differs from `built` before or after the run. */
export async function withStoredResult<T extends Count>(
  suite: Suite,
  built: Tree | null,
  run: () => Promise<T[]>,
): Promise<T[]> {
  const before = readTree(PROJECT);
  const start_s = process.uptime();
  const counts = await run();
  const duration_s = Math.round(process.uptime() - start_s);
  const after = readTree(PROJECT);
  if (built === null || before === null || after === null) {
    console.error(`The result of ${suite.name} is not stored, because ${PROJECT} is not a Git checkout.`);
    return counts;
  }
  const digest = digestFor(suite, built);
  if ([before, after].some((tree) => digestFor(suite, tree) !== digest)) {
    console.error(
      `The result of ${suite.name} is not stored, because files changed after the run started. Run the suite again.`,
    );
    return counts;
  }
  const result: SuiteResult = {
    suite: suite.name,
    digest,
    commit: built.commit,
    time: new Date().toISOString(),
    duration_s,
    passed: counts.reduce((sum, { passed }) => sum + passed, 0),
    failed: counts.reduce((sum, { failed }) => sum + failed, 0),
    skips: counts.flatMap(({ skips }) => skips.map(({ test, reason }) => ({ test, reason }))),
  };
  // The leading newline ends a truncated line.
  appendFileSync(FILE, `\n${JSON.stringify(result)}`);
  return counts;
}
