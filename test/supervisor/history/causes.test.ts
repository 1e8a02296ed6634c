import { expect, test } from 'vitest';
import type { HistoryEvent } from '../../../src/history/events.js';
import { causeOn, coldBootCause, type NodeEvidence } from '../../../src/supervisor/history/causes.js';
import { failover, period } from '../../history/samples.js';

const AT = Date.UTC(2027, 0, 2, 3, 4, 10);
const FAILED = { last_failure: '2027-01-02 03:04:08Z: QEMU was killed' };
const MOVE: HistoryEvent = { kind: 'move', time_ms: AT, node: 'n2', from: 'n1', cause: '' };
const BOOT: HistoryEvent = { kind: 'cold-boot', time_ms: AT, node: 'n2', cause: '', number: 1 };
const node = (change: object) => ({
  status: {
    name: 'n1',
    online: true,
    unclean: false,
    pending: false,
    standby: false,
    maintenance: false,
    ...change,
  },
});

test.for<[Partial<NodeEvidence>, HistoryEvent, HistoryEvent[], string | undefined]>([
  [FAILED, failover(AT), [period(AT - 9000, AT - 8000)], 'the instance on n1 failed: QEMU was killed'],
  [FAILED, failover(AT + 60_000), [period(AT, AT + 5000)], undefined],
  [FAILED, failover(AT + 3_600_000), [], undefined],
  [node({ standby: true }), failover(AT), [], undefined],
  [node({ standby: true }), MOVE, [], 'n1 was in standby'],
  [node({ shutdown: true }), MOVE, [], 'Pacemaker was stopping on n1'],
  [{ ...node({}), host_warning: 'a fan has failed' }, MOVE, [], 'n1 had a problem: a fan has failed'],
  [{ protection: 'unready: br0 has no uplink' }, MOVE, [], 'n1 had a problem: br0 has no uplink'],
  [node({}), MOVE, [], undefined],
  [{ guest_end: '2027-01-02 03:04:08Z: it powered off on n1' }, BOOT, [], 'it powered off on n1'],
  [
    { guest_end: '2027-01-02 03:04:01Z: it powered off on n1' },
    BOOT,
    [{ ...BOOT, time_ms: AT - 5000 }],
    undefined,
  ],
  [node({ online: false }), period(AT), [], 'n1 left the cluster'],
])('the evidence %j explains %j', ([evidence, event, earlier, expected]) => {
  const none = {
    status: undefined,
    last_failure: undefined,
    guest_end: undefined,
    host_warning: undefined,
    protection: undefined,
  };
  expect(causeOn({ node: 'n1', ...none, ...evidence }, event, earlier)).toBe(expected);
});

test('a cold boot follows the newest state of all nodes', () => {
  const state = (generation: number, sync: 'none' | 'clean' | 'solo' | 'outdated') => ({
    generation,
    owner: 'n1',
    sync,
  });
  expect(coldBootCause([state(0, 'none')], false)).toEqual({ cause: 'first start', suspect: null });
  expect(coldBootCause([state(4, 'outdated'), state(4, 'clean')], false).cause).toBe('start after a stop');
  expect(coldBootCause([state(4, 'clean')], true).cause).toMatch('an administrator chose');
  expect(coldBootCause([state(3, 'clean'), state(4, 'solo')], false)).toEqual({
    cause: 'it ended on n1 without a shutdown, and no replica took over',
    suspect: 'n1',
  });
});
