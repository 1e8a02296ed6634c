import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Lab } from '../lab/lab.js';
import { adminStepOf } from './admin/plan.js';
import { parseArguments } from './arguments.js';
import { DEFAULT_GUEST, type GuestKind } from './guest.js';
import { faultsNamed, planOf } from './plan.js';
import { writeStory } from './timeline.js';

test('the seed determines the fault sequence', () => {
  const steps = (seed: number) =>
    Array.from({ length: 30 }, (_, number) => {
      const { fault, ...times } = planOf(seed, number + 1);
      return { name: fault.name, ...times };
    });
  expect(steps(17)).toEqual(steps(17));
  expect(steps(17)).not.toEqual(steps(18));
  expect(new Set(steps(17).map(({ name }) => name)).size).toBeGreaterThan(15);
  for (let number = 1; number < 30; number += 1)
    expect(planOf(17, number, 'power of the').fault.name).toContain('power of the');
});

test('78 steps have every lasting fault once', () => {
  const lasting = (steps: number, named: string) =>
    Array.from({ length: steps }, (_, index) => planOf(17, index + 1, named).fault)
      .filter(({ lasts }) => lasts)
      .map(({ name }) => name);
  const all = faultsNamed('lasting').map(({ name }) => name);
  expect(lasting(78, '').toSorted()).toEqual(all.toSorted());
  expect(lasting(26, 'lasting').toSorted()).toEqual(all.toSorted());
});

test.for<[Partial<GuestKind>, string, number]>([
  [{}, 'storage daemon', 2],
  [{ disk: 'shared' }, 'storage daemon of the secondary', 0],
  [{ format: 'raw' }, 'storage daemon', 0],
  [{ compare: true }, 'swtpm', 0],
])('a guest with %j has the faults of its helper processes: %s, %i', ([kind, name, count]) => {
  expect(faultsNamed(name, { ...DEFAULT_GUEST, ...kind })).toHaveLength(count);
});

test('--fault accepts a part of a name, with and without --admin', async () => {
  const text = 'fails while the guest runs unprotected';
  const name = 'the primary host fails while the guest runs unprotected';
  const { seed, fault } = await parseArguments(['--seed', '17', '--fault', text]);
  expect(faultsNamed(fault).map((one) => one.name)).toEqual([name]);
  expect(adminStepOf(seed, 1, fault)?.fault.name).toBe(name);
});

const BEGAN = new Date(2026, 11, 18, 5, 52, 29, 0).getTime();
/** Sample lines in each log format. */
const LOGS = {
  'n1/var/log/kemari/vm1.log': `{"level":30,"time":${BEGAN + 300},"msg":"promoted","generation":4}\n`,
  'n2/var/log/kemari/vm1.engine.log': `{"timestamp":"${new Date(BEGAN + 100).toISOString()}","level":"WARN","message":"the link from n1 was lost"}\n`,
  'n1/var/log/pacemaker/pacemaker.log': `Dec 18 05:52:29.200 n1 pacemaker-fenced     [123] (remote_op_done) notice: Operation 'reboot' targeting n2 by n1\nDec 18 05:52:29.250 n1 pacemaker-based      [120] (cib_perform_op) info: ++ nothing\n`,
  'n2/var/log/corosync/corosync.log': `Dec 18 05:52:29.050 [99] n2 corosync notice  [TOTEM ] A processor failed\n`,
};

test('the timeline merges all logs in chronological order', async () => {
  const folder = await mkdtemp('/tmp/kemari-timeline-');
  onTestFinished(() => rm(folder, { recursive: true }));
  for (const [file, content] of Object.entries(LOGS)) {
    await mkdir(dirname(join(folder, file)), { recursive: true });
    await writeFile(join(folder, file), content);
  }
  const lab = {
    run: folder,
    machines: ['n1', 'n2'],
    events: () => Promise.resolve([{ time_ms: BEGAN + 10, node: 'n1', event: 'cut sync' }]),
    onDisk: (node: string, path: string) => join(folder, node, path),
  };
  const timeline = await writeStory(lab as unknown as Lab, 'timeline test', BEGAN, new Error('it failed'));
  onTestFinished(() => rm(timeline));
  const [title, why, , , ...entries] = (await readFile(timeline, 'utf8')).trimEnd().split('\n');
  expect([title, why]).toEqual(['timeline test', 'it failed']);
  expect(entries.map((line) => line.slice(line.indexOf(' ') + 1))).toEqual([
    'n1 === cut sync',
    'n2 corosync: notice  [TOTEM ] A processor failed',
    'n2 vm1.engine: the link from n1 was lost {}',
    "n1 pacemaker-fenced: notice: Operation 'reboot' targeting n2 by n1",
    'n1 vm1: promoted {"generation":4}',
  ]);
});
