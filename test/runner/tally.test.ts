// The summary must count and name every failure and every skip.
import { expect, test } from 'vitest';
import { countCargo, countLint, countVitest, failUnexpectedSkips, summary } from './tally.js';

test('each lint tool is one check, and one that fails is named', () => {
  const output = '== eslint\n== tsc\n\nsrc/a.ts(1,2): error TS1\nmore\n== shellcheck\nlint failed: tsc\n';
  expect(countLint(output, false)).toEqual({
    passed: 2,
    failed: 1,
    failures: [{ file: '', test: 'tsc', error: 'src/a.ts(1,2): error TS1' }],
    skips: [],
  });
});

test('a lint tool that cannot run is skipped, not passed', () => {
  expect(countLint('== tsc\n== npm-advisories\nskipped: no database\nlint passed\n', true)).toEqual({
    passed: 1,
    failed: 0,
    failures: [],
    skips: [{ file: '', test: 'npm-advisories', reason: 'no database' }],
  });
});

const cargoOutput = [
  '     Running unittests src/lib.rs (target/debug/deps/kemari-1)',
  'running 14 tests',
  'test a::works ... ok',
  'test a::slow ... ignored, takes a day',
  'test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.1s',
  '     Running tests/qemu_a.rs (target/debug/deps/qemu_a-1)',
  'test one_thing ... FAILED',
  'test other_thing - should panic ... FAILED',
  'failures:',
  '',
  '---- one_thing stdout ----',
  '',
  "thread 'one_thing' (7) panicked at tests/qemu_a.rs:1:2:",
  'assertion `left == right` failed: pages',
  '  left: 1',
  '---- other_thing stdout ----',
  'note: test did not panic as expected',
  '',
  'failures:',
  '    one_thing',
  '    other_thing',
  'test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.1s',
  'error: test failed, to rerun pass `--test qemu_a`',
].join('\n');

test('the results of all test binaries are added, and the tests that failed are named', () => {
  expect(countCargo(cargoOutput, false)).toEqual({
    passed: 15,
    failed: 2,
    failures: [
      { file: 'tests/qemu_a.rs', test: 'one_thing', error: 'assertion `left == right` failed: pages' },
      { file: 'tests/qemu_a.rs', test: 'other_thing', error: 'note: test did not panic as expected' },
    ],
    skips: [{ file: 'src/lib.rs', test: 'a::slow', reason: 'takes a day' }],
  });
});

test('a test binary that died beside one that failed is counted and named too', () => {
  const output = [
    cargoOutput,
    '     Running tests/b.rs (target/debug/deps/b-1)',
    'error: test failed, to rerun pass `--test b`',
    'error: 2 targets failed:',
    '    `--test qemu_a`',
    '    `--test b`',
  ].join('\n');
  expect(countCargo(output, false)).toMatchObject({
    failed: 3,
    failures: [
      { test: 'one_thing' },
      { test: 'other_thing' },
      { file: '--test b', test: 'the test binary', error: 'exited before its tests finished' },
    ],
  });
});

test('tests that do not compile are a failure', () => {
  expect(countCargo('error[E0425]: cannot find value', false)).toEqual({
    passed: 0,
    failed: 1,
    failures: [{ file: '', test: 'the build', error: 'error[E0425]: cannot find value' }],
    skips: [],
  });
});

test('vitest without a report is a failure', () => {
  expect(countVitest('', true)).toMatchObject({
    passed: 0,
    failed: 1,
    failures: [{ test: 'the stage' }],
  });
});

test('a test that failed is named with its file and the first line of its error', () => {
  const assertionResults = [
    { status: 'passed', fullName: 'stop stops' },
    {
      status: 'failed',
      fullName: 'start starts',
      failureMessages: ['\u001b[31mError: late\u001b[39m\n    at a.ts'],
    },
  ];
  const testResults = [{ name: `${process.cwd()}/test/a.test.ts`, status: 'failed', assertionResults }];
  const report = JSON.stringify({ numPassedTests: 1, numFailedTests: 1, success: false, testResults });
  expect(countVitest(report, false)).toEqual({
    passed: 1,
    failed: 1,
    failures: [{ file: 'test/a.test.ts', test: 'start starts', error: 'Error: late' }],
    skips: [],
  });
});

test('a file that could not be loaded is a failure although no test failed', () => {
  const testResults = [
    {
      name: `${process.cwd()}/test/b.test.ts`,
      status: 'failed',
      message: 'Cannot find x',
      assertionResults: [],
    },
  ];
  const report = JSON.stringify({ numPassedTests: 4, numFailedTests: 0, success: false, testResults });
  expect(countVitest(report, false)).toEqual({
    passed: 4,
    failed: 1,
    failures: [{ file: 'test/b.test.ts', test: 'the file itself', error: 'Cannot find x' }],
    skips: [],
  });
});

const skipped = JSON.stringify({
  numPassedTests: 1,
  numFailedTests: 0,
  success: true,
  testResults: [
    {
      name: `${process.cwd()}/test/c.test.ts`,
      status: 'passed',
      assertionResults: [
        { status: 'passed', fullName: 'the agent acts' },
        { status: 'skipped', fullName: 'the agent passes ocf-tester' },
        { status: 'todo', fullName: 'the agent sings' },
      ],
    },
  ],
});

test('what was not run is counted and named', () => {
  expect(countVitest(skipped, true)).toEqual({
    passed: 1,
    failed: 0,
    failures: [],
    skips: [
      { file: 'test/c.test.ts', test: 'the agent passes ocf-tester' },
      { file: 'test/c.test.ts', test: 'the agent sings' },
    ],
  });
  const stages = [{ name: 'unit tests', ...countVitest(skipped, true) }];
  expect(summary(stages, 7)).toEqual([
    'unit tests: 1 passed, 0 failed, 2 skipped',
    'total time: 7 s',
    'skipped: unit tests > test/c.test.ts > the agent passes ocf-tester',
    'skipped: unit tests > test/c.test.ts > the agent sings',
    '1 passed, 0 failed, 2 skipped',
  ]);
});

test('a skip without a reason fails a suite', () => {
  const strict = failUnexpectedSkips(countVitest(skipped, true));
  expect(strict).toMatchObject({ passed: 1, failed: 2, skips: [] });
  expect(summary([{ name: 'unit tests', ...strict }], 7)).toEqual([
    'unit tests: 1 passed, 2 failed',
    'total time: 7 s',
    expect.stringMatching(
      /^failed: unit tests > test\/c\.test\.ts > the agent passes ocf-tester\n +skipped without a reason/,
    ),
    expect.stringContaining('the agent sings'),
    '1 passed, 2 failed',
  ]);
});

test('a Rust test that skips at run time counts as skipped, with its reason', () => {
  const output = [
    '     Running tests/qemu/main.rs (target/debug/deps/qemu-1)',
    'test kvm::clock ... SKIPPED: kvm::clock: no KVM: permission denied',
    'ok',
    'test result: ok. 2 passed; 0 failed; 0 ignored',
  ].join('\n');
  expect(summary([{ name: 'qemu', ...failUnexpectedSkips(countCargo(output, true)) }], 7).slice(2)).toEqual([
    'skipped: qemu > tests/qemu/main.rs > kvm::clock\n        no KVM: permission denied',
    '1 passed, 0 failed, 1 skipped',
  ]);
});
