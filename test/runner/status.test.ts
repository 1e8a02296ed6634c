import { expect, test } from 'vitest';
import type { Work } from './plan.js';
import { wallSeconds, type StageResult } from './results.js';
import type { Scope, SuiteStage } from './stages.js';
import { hasPassed, statusLines, statusOf } from './status.js';
import { stageFailure } from './tally.js';

const DIGESTS = { engine: 'code', all: 'all code' };
const TREE = { commit: 'abc1234', digests: { engine: DIGESTS, kvm: DIGESTS, ceph: DIGESTS, xen: DIGESTS } };

function work(name: string, scopes: Record<string, Scope> = { qemu: 'engine' }): Work {
  const stages = Object.entries(scopes).map(([stage, scope]): SuiteStage => ({
    name: `${name}/${stage}`,
    scope,
    lane: 'exclusive',
    run: () => Promise.resolve(stageFailure()),
  }));
  return { suite: { name, description: '', packages: [] }, stages };
}

const result = (change: Partial<StageResult> = {}): StageResult => ({
  ...{ stage: 'engine/qemu', digest: 'code', commit: 'abc1234-dirty', time: '2026-01-02T03:04:05.000Z' },
  ...{ duration_s: 652, passed: 91, failed: 0, skips: [], ...change },
});
const skips = [{ test: 'kvm::boots', reason: 'no KVM' }];
const XEN = work('xen', { qemu: 'engine', system: 'all' });

test.for<[string, StageResult[], string, boolean]>([
  ['no result', [result({ stage: 'other/qemu' })], 'not run', false],
  ['a pass', [result()], 'passed', true],
  ['a pass with a skip', [result({ skips })], 'passed with skips', true],
  ['only skips', [result({ passed: 0, skips })], 'all skipped', false],
  ['a failure after a pass', [result(), result({ failed: 1 })], 'failed', false],
  ['a pass after a failure', [result({ failed: 1 }), result()], 'passed', true],
  ['a pass on another tree', [result({ digest: 'other' })], 'outdated', false],
  ['a later failure on another tree', [result(), result({ digest: 'other', failed: 1 })], 'passed', true],
])('the state of a suite with %s', ([, results, state, is_passed]) => {
  const status = statusOf(work('engine'), TREE, results);
  expect([status.state, hasPassed(status), status.pending.length]).toEqual([
    state,
    is_passed,
    Number(!is_passed),
  ]);
});

test.for<[string, Partial<StageResult>, string, string[]]>([
  ['passed', {}, 'passed', []],
  ['ran no test', { passed: 0 }, 'passed', []],
  ['failed', { failed: 1 }, 'failed', ['xen/system']],
  ['is outdated', { digest: 'code' }, 'incomplete', ['xen/system']],
])('a suite keeps its first stage if the second one %s', ([, change, state, pending]) => {
  const results = [
    result({ stage: 'xen/qemu' }),
    result({ stage: 'xen/system', digest: 'all code', ...change }),
  ];
  const status = statusOf(XEN, TREE, results);
  expect([status.state, status.pending.map(({ name }) => name)]).toEqual([state, pending]);
});

test('the wall time counts an overlap once, and leaves out the breaks', () => {
  const ending = (clock: string, duration_s: number): StageResult =>
    result({ time: `2026-01-02T${clock}.000Z`, duration_s });
  const results = [
    ending('09:00:00', 5),
    ending('03:01:00', 60),
    ending('03:00:20', 10),
    ending('03:01:30', 40),
  ];
  expect(wallSeconds(results)).toBe(95);
});

test('the table shows each suite, and lists the skips and the remaining stages on this tree', () => {
  const results = [
    result({ skips }),
    result({ stage: 'kvm/qemu', digest: 'other', commit: '0000000', skips, duration_s: 999 }),
    result({ stage: 'xen/qemu' }),
  ];
  const statuses = [work('engine'), work('kvm'), work('ceph'), XEN].map((one) =>
    statusOf(one, TREE, results),
  );
  expect(statusLines(statuses, TREE)).toEqual([
    'SUITE   RESULT             PASSED  FAILED  SKIPPED  COMMIT         DURATION  DATE (UTC)',
    'engine  passed with skips  91      0       1        abc1234-dirty  652 s     2026-01-02 03:04',
    'kvm     outdated           91      0       1        0000000        999 s     2026-01-02 03:04',
    'ceph    not run',
    'xen     incomplete         91      0       0        abc1234-dirty  652 s     2026-01-02 03:04',
    '',
    'skipped: engine/qemu > kvm::boots: no KVM',
    'still to pass: xen/system',
    'wall time of the results on this tree: 11 min',
    '1 of 4 suites passed on this tree (abc1234), 1 of them with skips',
  ]);
});
