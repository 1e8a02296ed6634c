import { expect } from 'vitest';
import { isPlainRestart } from '../../../src/fencing/scheduled-steps.js';
import { nextTransition } from '../../../src/pacemaker/simulate.js';
import { timedOutAction } from '../../../src/pacemaker/workarounds/timeout-restart.js';
import {
  AFTER_STORAGE,
  CibFile,
  STORAGE,
  metaXml,
  testWithPacemaker as test,
} from '../../fixtures/cib-file.js';
import { withFailedMonitor, withStandby } from '../../fixtures/timed-out.js';

const TIMEOUT_MS = 60_000;
const restarts = async (cib: CibFile, node: string) =>
  isPlainRestart(await nextTransition(TIMEOUT_MS), { resource: 'vm1', node });

test('a timeout counts only on its own node, and a verdict does not count', async () => {
  const cib = await CibFile.protected();
  await cib.edit((xml) => withFailedMonitor(xml, 'n2', 2));
  expect(await timedOutAction('vm1', 'n2', TIMEOUT_MS)).toMatch(/^monitor_\d+$/);
  expect(await timedOutAction('vm1', 'n1', TIMEOUT_MS)).toBeUndefined();
  await cib.edit((xml) => withFailedMonitor(xml, 'n1', 0));
  expect(await timedOutAction('vm1', 'n1', TIMEOUT_MS)).toBeUndefined();
});

test('a recovery is a plain restart, and a standby is not', async () => {
  const cib = await CibFile.protected();
  await cib.edit((xml) => withFailedMonitor(xml, 'n2', 2));
  expect([await restarts(cib, 'n1'), await restarts(cib, 'n2')]).toEqual([false, true]);
  await cib.edit((xml) => withStandby(xml, 'n2'));
  expect(await restarts(cib, 'n2')).toBe(false);
});

test('a stop that a new DC repeats belongs to the same restart', async () => {
  const cib = await CibFile.protected();
  await cib.edit((xml) => withFailedMonitor(xml, 'n2', 2));
  expect(await cib.actions('--op-inject', 'vm1_stop_0@n2=0', '--save-input', cib.path)).toEqual(['start n2']);
  expect(await timedOutAction('vm1', 'n2', TIMEOUT_MS)).toMatch(/^monitor_\d+$/);
  expect(await restarts(cib, 'n2')).toBe(true);
});

test.for([
  ['an unrelated resource on the node', '', 'n2', true],
  ['the storage on the other node', AFTER_STORAGE, 'n1', true],
  ['the storage on the node', AFTER_STORAGE, 'n2', false],
] as const)(
  'only a stop that waits for the instance counts: %s restarts',
  async ([, constraint, node, expected]) => {
    const cib = await CibFile.protected();
    await cib.add('clone', metaXml('vm', { interleave: 'true' }));
    await cib.add('resources', STORAGE);
    await cib.settle();
    await cib.add('constraints', constraint);
    await cib.edit((xml) => withFailedMonitor(xml, 'n2', 2));
    await cib.actions('--op-inject', `fs_asyncmon_0@${node}=1`, '--save-input', cib.path);
    expect(await cib.text()).toContain('asyncmon');
    expect(await restarts(cib, 'n2')).toBe(expected);
  },
);
