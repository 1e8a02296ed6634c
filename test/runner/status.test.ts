import { expect, test } from 'vitest';
import type { SuiteResult } from './results.js';
import { hasPassed, statusLines, statusOf } from './status.js';
import type { Suite } from './suites.js';

const TREE = { commit: 'abc1234', digests: { engine: 'code', kvm: 'kvm code', ceph: 'ceph code' } };
const suite = (name: string): Suite => ({ name, description: '', packages: [] });
const result = (change: Partial<SuiteResult> = {}): SuiteResult => ({
  ...{ suite: 'engine', digest: 'code', commit: 'abc1234-dirty', time: '2026-01-02T03:04:05.000Z' },
  ...{ duration_s: 652, passed: 91, failed: 0, skips: [], ...change },
});
const skips = [{ test: 'kvm::boots', reason: 'no KVM' }];

test.for<[string, SuiteResult[], string, boolean]>([
  ['no result', [result({ suite: 'other' })], 'not run', false],
  ['a pass', [result()], 'passed', true],
  ['a pass with a skip', [result({ skips })], 'passed with skips', true],
  ['only skips', [result({ passed: 0, skips })], 'all skipped', false],
  ['a failure after a pass', [result(), result({ failed: 1 })], 'failed', false],
  ['a pass after a failure', [result({ failed: 1 }), result()], 'passed', true],
  ['a pass on another tree', [result({ digest: 'other' })], 'outdated', false],
  ['a later failure on another tree', [result(), result({ digest: 'other', failed: 1 })], 'passed', true],
])('the state of a suite with %s', ([, results, state, is_passed]) => {
  const status = statusOf(suite('engine'), TREE, results);
  expect([status.state, hasPassed(status)]).toEqual([state, is_passed]);
});

test('the table shows each suite, and lists the skips on this tree', () => {
  const results = [result({ skips }), result({ suite: 'kvm', digest: 'other', commit: '0000000', skips })];
  const statuses = ['engine', 'kvm', 'ceph'].map((name) => statusOf(suite(name), TREE, results));
  expect(statusLines(statuses, TREE)).toEqual([
    'SUITE   RESULT             PASSED  FAILED  SKIPPED  COMMIT         DURATION  DATE (UTC)',
    'engine  passed with skips  91      0       1        abc1234-dirty  652 s     2026-01-02 03:04',
    'kvm     outdated           91      0       1        0000000        652 s     2026-01-02 03:04',
    'ceph    not run',
    '',
    'skipped: engine > kvm::boots: no KVM',
    '1 of 3 suites passed on this tree (abc1234), 1 of them with skips',
  ]);
});
