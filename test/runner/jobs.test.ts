import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { expectedSeconds, inStartOrder, nextJob, runJobs, type Capacity, type Job } from './jobs.js';
import { describeWallTime } from './plan.js';
import { longSuites } from './select.js';
import { stagesOf } from './stages.js';

const CAPACITY: Capacity = { cores: 2, memory_mib: 8000 };
const job = (name: string, duration_s = 1, change: Partial<Job> = {}): Job => ({
  ...{ name, duration_s, is_one_core: true, memory_mib: 3600, writes_packages: false },
  ...change,
});
const alone = (name: string, duration_s = 1): Job => job(name, duration_s, { is_one_core: false });
const writer = (name: string): Job => job(name, 1, { writes_packages: true });
const large = job('large', 1, { memory_mib: 9000 });

test.for<[string, Job[], Job[], string | undefined]>([
  ['an idle machine starts any job', [large], [], 'large'],
  ['a one-core job joins another', [job('b')], [job('a')], 'b'],
  ['no third job starts', [job('c', 1, { memory_mib: 0 })], [job('a'), job('b')], undefined],
  ['no job joins one that runs alone', [job('b')], [alone('a')], undefined],
  ['a job that runs alone waits', [alone('b')], [job('a')], undefined],
  ['a job that needs too much memory is passed over', [large, job('c')], [job('a')], 'c'],
  ['a second writer of packages is passed over', [writer('b'), job('c')], [writer('a')], 'c'],
])('%s', ([, waiting, running, name]) => {
  expect(nextJob(waiting, running, CAPACITY)?.name).toBe(name);
});

const JOBS = [job('short', 10), alone('first', 1), job('long', 30), alone('second', 2), job('middle', 15)];

test('the one-core jobs start last, and the longest of them first', () => {
  const order = inStartOrder([...JOBS, job('unknown', 0)]).map(({ name }) => name);
  expect(order).toEqual(['first', 'second', 'unknown', 'long', 'middle', 'short']);
});

test('the expected wall time follows the number of cores', () => {
  expect([2, 1].map((cores) => expectedSeconds(JOBS, { ...CAPACITY, cores }))).toEqual([33, 58]);
});

test('every job runs once, and only one-core jobs overlap', async () => {
  const running = new Set<string>();
  const seen: string[] = [];
  await runJobs(JOBS, CAPACITY, async ({ name, duration_s }) => {
    seen.push([...running.add(name)].join(' '));
    for (let turn = 0; turn < duration_s; turn += 1) await setImmediate();
    running.delete(name);
  });
  expect(seen).toEqual(['first', 'second', 'long', 'long middle', 'long short']);
});

test('the wall time uses the durations of stages if they are recorded, and invents none', () => {
  const works = longSuites(['xen', 'ceph']).map((suite) => ({ suite, stages: stagesOf(suite) }));
  const xen = { duration_s: 600, commit: '', time: '' };
  const stages_s = { 'xen/qemu': 360, 'xen/power-cut': 240 };
  expect(describeWallTime(works, {})).toBe('not measured');
  expect(describeWallTime(works, { xen })).toBe('10 min, plus 1 not measured');
  expect(describeWallTime(works, { xen: { ...xen, stages_s }, ceph: xen })).toBe('16 min');
});
