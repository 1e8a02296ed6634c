// Counts the results of a stage. A stage that fails without a failed test counts as one failure, so "0 failed" means
// that every stage ran to its end.
import { relative } from 'node:path';
import { stripVTControlCharacters } from 'node:util';

interface Failure {
  readonly file: string;
  readonly test: string;
  /** The first line of the error. */
  readonly error: string;
}

interface Skip {
  readonly file: string;
  readonly test: string;
  readonly reason: string | undefined;
}

export interface Count {
  readonly passed: number;
  readonly failed: number;
  readonly failures: readonly Failure[];
  readonly skips: readonly Skip[];
}

export function stageFailure(error = 'the stage failed; see its output above'): Count {
  return { passed: 0, failed: 1, failures: [{ file: '', test: 'the stage', error }], skips: [] };
}

function count(passed: number, failed: number, ok: boolean, failures: Failure[], skips: Skip[] = []): Count {
  const named = failures.length > 0 || (ok && failed === 0) ? failures : stageFailure().failures;
  return { passed, failed: Math.max(failed, named.length), failures: named, skips };
}

export const MISSING_PREREQUISITE = 'missing prerequisite';

/** Turns a skip into a failure if it has no reason, or if the suite should have installed what the test lacks. */
export function failUnexpectedSkips({ passed, failed, failures, skips }: Count): Count {
  const unexpected = ({ reason }: Skip) => reason === undefined || reason.startsWith(MISSING_PREREQUISITE);
  const added = skips.filter(unexpected).map(({ file, test, reason }) => ({
    file,
    test,
    error:
      reason === undefined
        ? 'skipped without a reason; check for a failed setup hook, or call skip(reason)'
        : `${reason}; add its package to test/runner/suites.ts`,
  }));
  return {
    passed,
    failed: failed + added.length,
    failures: [...failures, ...added],
    skips: skips.filter((skip) => !unexpected(skip)),
  };
}

/** The final lines of a run. The last line is the total. */
export function summary(counts: readonly (Count & { name: string })[], seconds: number): string[] {
  const total = (stages: readonly Count[]) => {
    const sum = (of: (stage: Count) => number) => stages.reduce((sum, stage) => sum + of(stage), 0);
    const skipped = sum(({ skips }) => skips.length);
    const ran = `${sum(({ passed }) => passed)} passed, ${sum(({ failed }) => failed)} failed`;
    return skipped === 0 ? ran : `${ran}, ${skipped} skipped`;
  };
  const entry = (path: string[], detail: string | undefined) =>
    path.filter((part) => part !== '').join(' > ') + (detail === undefined ? '' : `\n        ${detail}`);
  return [
    ...counts.map((stage) => `${stage.name}: ${total([stage])}`),
    `total time: ${seconds} s`,
    ...counts.flatMap(({ name, skips }) =>
      skips.map(({ file, test, reason }) => `skipped: ${entry([name, file, test], reason)}`),
    ),
    ...counts.flatMap(({ name, failures }) =>
      failures.map(({ file, test, error }) => `failed: ${entry([name, file, test], error)}`),
    ),
    total(counts),
  ];
}

/** The first non-empty line, without colours and limited in length. */
function firstLine(text: string): string {
  const lines = stripVTControlCharacters(text).split('\n');
  return (lines.find((line) => line.trim() !== '') ?? 'no message').trim().slice(0, 240);
}

/**
 * Each lint tool counts as one test. "== NAME" starts its output, and "lint failed: NAME..." lists the failures.
 * A tool that cannot run prints "skipped: REASON".
 */
export function countLint(output: string, ok: boolean): Count {
  const tools = new Map(
    output
      .split(/^== /m)
      .slice(1)
      .map((part) => [part.slice(0, part.indexOf('\n')), part.slice(part.indexOf('\n'))]),
  );
  const names = /^lint failed: (.+)$/m.exec(output)?.[1]?.split(' ') ?? [];
  const failures = names.map((name) => ({ file: '', test: name, error: firstLine(tools.get(name) ?? '') }));
  const skips = [...tools].flatMap(([test, text]) => {
    const reason = /^skipped: (.+)$/m.exec(text)?.[1];
    return reason === undefined || names.includes(test) ? [] : [{ file: '', test, reason }];
  });
  return count(tools.size - names.length - skips.length, names.length, ok, failures, skips);
}

/** Adds up the summary lines of all test binaries. Cargo lists crashed binaries at the end. */
export function countCargo(output: string, ok: boolean): Count {
  const sum = (word: string) =>
    [...output.matchAll(/^test result: .*$/gm)]
      .map(([line]) => Number(new RegExp(`(\\d+) ${word}`).exec(line)?.[1] ?? 0))
      .reduce((total, tests) => total + tests, 0);
  const parts = output.split(/^(?= +(?:Running|Doc-tests) )/m);
  const failures = parts.flatMap(cargoFailures);
  const [, listed = ''] = /^error: \d+ targets? failed:\n((?: +`.*\n?)*)/m.exec(output) ?? [];
  const crashed = [...listed.matchAll(/`(.*)`/g)]
    .filter(([, target]) => !failures.some((failure) => failure.target === target))
    .map(([, file = '']) => ({ file, test: 'the test binary', error: 'exited before its tests finished' }));
  const broken = /^error(?:\[\w+\])?: (?!test failed|\d+ targets? failed).*$/m.exec(output);
  if (broken !== null && !ok && failures.length + crashed.length === 0) {
    crashed.push({ file: '', test: 'the build', error: firstLine(broken[0]) });
  }
  const named = failures.map(({ file, test, error }) => ({ file, test, error }));
  const ignored = parts.flatMap((part) => cargoSkips(part, /^test (.+?) \.\.\. ignored(?:, (.+))?/gm));
  // Rust's harness cannot skip at run time. It counts a test that prints this line and returns as passed.
  const skipped = parts
    .filter((part) => /^test result: /m.test(part))
    .flatMap((part) => cargoSkips(part, /SKIPPED: (.+?): (.+)/g));
  return count(
    sum('passed') - skipped.length,
    sum('failed'),
    ok,
    [...named, ...crashed],
    [...ignored, ...skipped],
  );
}

/** The source file of the binary that printed `part`. */
function cargoFile(part: string): string {
  return /^ +(?:Running (?:unittests )?|Doc-tests )(\S+)/.exec(part)?.[1] ?? '';
}

function cargoSkips(part: string, pattern: RegExp): Skip[] {
  return [...part.matchAll(pattern)].map(([, test = '', reason]) => ({
    file: cargoFile(part),
    test,
    reason,
  }));
}

/** The failed tests of one binary. `target` is Cargo's name for the binary. */
function cargoFailures(part: string) {
  const file = cargoFile(part);
  const target = /^error: (?:doc)?test failed, to rerun pass `(.*)`$/m.exec(part)?.[1];
  return [...part.matchAll(/^test (.+?)(?: - should panic)? \.\.\. FAILED$/gm)].map(([, test = '']) => {
    const printed = part.split(`---- ${test} stdout ----\n`)[1]?.split(/^(?:---- |failures:$)/m)[0] ?? '';
    const panic = /^thread .* panicked at .*:\n(.*)$/m.exec(printed)?.[1];
    return { file, target, test, error: firstLine(panic ?? printed) };
  });
}

interface VitestReport {
  numPassedTests: number;
  numFailedTests: number;
  success: boolean;
  testResults: {
    name: string;
    status: string;
    message?: string;
    assertionResults: {
      status: string;
      fullName: string;
      failureMessages?: string[];
      meta?: { skip_reason?: string };
    }[];
  }[];
}

/** Reads Vitest's JSON report. An empty report means that Vitest wrote none. */
export function countVitest(report: string, ok: boolean): Count {
  if (report === '') return stageFailure();
  const { numPassedTests, numFailedTests, success, testResults } = JSON.parse(report) as VitestReport;
  const failures = testResults.flatMap(({ name, status, message = '', assertionResults }) => {
    const file = relative(process.cwd(), name);
    const tests = assertionResults
      .filter((test) => test.status === 'failed')
      .map((test) => ({ file, test: test.fullName, error: firstLine(test.failureMessages?.[0] ?? '') }));
    if (status !== 'failed' || tests.length > 0) return tests;
    return [{ file, test: 'the file itself', error: firstLine(message) }];
  });
  const skips = testResults.flatMap(({ name, assertionResults }) =>
    assertionResults
      .filter((test) => !['passed', 'failed'].includes(test.status))
      .map(({ fullName, meta }) => ({
        file: relative(process.cwd(), name),
        test: fullName,
        reason: meta?.skip_reason,
      })),
  );
  return count(numPassedTests, numFailedTests, ok && success, failures, skips);
}
