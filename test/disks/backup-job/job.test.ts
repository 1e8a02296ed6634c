// Runs the jobs of two nodes against each other in simulated time.
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { ATTEMPTS_MAX, WAIT_MAX_MS, runJob, type Outcome } from '../../../src/disks/backup-job/job.js';
import {
  IDLE_TIMEOUT_MS,
  formatJobReport,
  parseJobReport,
  type JobReport,
} from '../../../src/disks/backup-job/job-report.js';

const SECOND_MS = 1000;
const HOUR_MS = 3_600_000;
const sleep = (duration_ms: number) => new Promise<void>((resolve) => setTimeout(resolve, duration_ms));

let primaries: Record<string, string | undefined>;
let attributes: Map<string, string>;
let attempts: string[];
let duration_ms: number;
let errors: Record<string, string>;
let isLocked: boolean;

beforeEach(() => {
  vi.useFakeTimers({ loopLimit: 100_000 });
  primaries = { vm1: 'n1' };
  attributes = new Map();
  attempts = [];
  duration_ms = 10 * SECOND_MS;
  errors = {};
  isLocked = false;
});
afterEach(() => {
  vi.useRealTimers();
});

async function job(node: string, delay_ms = 0, signal = new AbortController().signal) {
  await sleep(delay_ms);
  const outcomes = await runJob(Object.keys(primaries), {
    node,
    signal,
    runsHere: (resource) => Promise.resolve(primaries[resource] === node),
    async backUp(resource, onStart) {
      if (isLocked) return undefined;
      onStart();
      attempts.push(`${resource} on ${node}`);
      await sleep(duration_ms);
      if (signal.aborted || primaries[resource] !== node) throw new Error('interrupted');
      if (errors[resource] !== undefined) throw new Error(errors[resource]);
      return node;
    },
    readReports: () =>
      Promise.resolve(
        new Map([...attributes].map(([from, text]) => [from, parseJobReport(text) as JobReport])),
      ),
    publish: (report) => Promise.resolve(void attributes.set(node, formatJobReport(report))),
    wait: sleep,
  });
  return Object.fromEntries(outcomes);
}

async function finish<T>(...jobs: Promise<T>[]): Promise<T[]> {
  await vi.runAllTimersAsync();
  return await Promise.all(jobs);
}

const moveAt = (time_ms: number, node: string | undefined) =>
  setTimeout(() => (primaries['vm1'] = node), time_ms);
const done = (node: string): Outcome<string> => ({ kind: 'done', result: node });
const elsewhere = (node: string): Outcome<string> => ({ kind: 'elsewhere', node });
const IDLE = { vm1: { kind: 'unfinished', reason: 'idle' } };

test.for([
  [0, 0],
  [60 * SECOND_MS, 0],
  [0, 60 * SECOND_MS],
] as const)('with starts after %i and %i ms, each node backs up its guests once', async ([first, second]) => {
  primaries = { vm1: 'n1', vm2: 'n2' };
  expect(await finish(job('n1', first), job('n2', second))).toEqual([
    { vm1: done('n1'), vm2: elsewhere('n2') },
    { vm1: elsewhere('n1'), vm2: done('n2') },
  ]);
  expect(attempts).toHaveLength(2);
});

test('a failure is reported by one node, and does not skip the next VM', async () => {
  primaries = { vm1: 'n1', vm2: 'n1' };
  errors = { vm1: 'no space' };
  expect(await finish(job('n1'), job('n2'))).toEqual([
    { vm1: { kind: 'failed', error: 'no space' }, vm2: done('n1') },
    { vm1: elsewhere('n1'), vm2: elsewhere('n1') },
  ]);
  expect(attempts).toHaveLength(2);
});

test.for([0, 24 * HOUR_MS])(
  'the target of a move repeats the backup, %i ms after an earlier run',
  async (pause_ms) => {
    await finish(job('n1'), job('n2'));
    await vi.advanceTimersByTimeAsync(pause_ms);
    duration_ms = 2 * HOUR_MS;
    moveAt(HOUR_MS, 'n2');
    expect(await finish(job('n1', SECOND_MS), job('n2'))).toEqual([
      { vm1: elsewhere('n2') },
      { vm1: done('n2') },
    ]);
  },
);

test("a node that has missed a night ignores that night's report", async () => {
  await finish(job('n1'));
  moveAt(24 * HOUR_MS + 5 * SECOND_MS, 'n2');
  const [, second] = await finish(job('n1', 24 * HOUR_MS + SECOND_MS), job('n2', 24 * HOUR_MS));
  expect(second).toEqual({ vm1: done('n2') });
});

test('a guest that moves between the starts of the jobs is backed up', async () => {
  moveAt(SECOND_MS, 'n2');
  expect(await finish(job('n1', 2 * SECOND_MS), job('n2'))).toEqual([
    { vm1: elsewhere('n2') },
    { vm1: done('n2') },
  ]);
});

test('a job that is terminated leaves its VM to the next primary', async () => {
  const controller = new AbortController();
  setTimeout(controller.abort.bind(controller), SECOND_MS);
  moveAt(SECOND_MS, undefined);
  moveAt(90 * SECOND_MS, 'n2');
  expect(await finish(job('n1', 0, controller.signal), job('n2'))).toEqual([
    { vm1: { kind: 'failed', error: 'cancelled' } },
    { vm1: done('n2') },
  ]);
});

test('a change of role that leaves the guest here is retried a limited number of times', async () => {
  errors = { vm1: 'the VM has stopped or changed its role on this node' };
  expect(await finish(job('n1'))).toEqual([{ vm1: { kind: 'failed', error: errors['vm1'] } }]);
  expect(attempts).toHaveLength(ATTEMPTS_MAX);
});

test('waiting jobs do not keep each other waiting', async () => {
  primaries = { vm1: undefined };
  const began_ms = Date.now();
  expect(await finish(job('n1'), job('n2'))).toEqual([IDLE, IDLE]);
  expect(Date.now() - began_ms).toBeLessThan(IDLE_TIMEOUT_MS + 10 * SECOND_MS);
});

test("the wait ends if the guest's node has no job, or one that hangs", async () => {
  expect(await finish(job('n2'))).toEqual([IDLE]);
  duration_ms = WAIT_MAX_MS + HOUR_MS;
  expect((await finish(job('n1'), job('n2')))[1]).toEqual({ vm1: { kind: 'unfinished', reason: 'busy' } });
});

test("a job waits a limited time for the lock of the VM's directory", async () => {
  isLocked = true;
  expect(await finish(job('n1'))).toEqual([{ vm1: { kind: 'unfinished', reason: 'locked' } }]);
  setTimeout(() => (isLocked = false), 90 * SECOND_MS);
  expect(await finish(job('n1'))).toEqual([{ vm1: done('n1') }]);
});
