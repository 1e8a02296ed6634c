import { expect, test } from 'vitest';
import type { Thread } from '../../../src/common/process-identity.js';
import type { EngineStatus } from '../../../src/engine/messages.js';
import {
  isAnyAtWork,
  isNearStall,
  stallOf,
  type Stall,
} from '../../../src/supervisor/health/decide-stall.js';
import { STALL_POLL_MS } from '../../../src/supervisor/model/schedule.js';
import { status } from '../../fixtures/evidence.js';

const STILL = { data_thread_idle_ms: 700 };

test.for<[string, Partial<EngineStatus>, number | undefined, Stall | undefined]>([
  ['a data thread that waits for the link', { data_thread_idle_ms: 510 }, undefined, undefined],
  ['a stalled data thread', STILL, undefined, 'data-thread'],
  ['a late answer', STILL, 200, undefined],
  ['no answer', {}, 700, 'engine'],
  ['no answer after ordinary disk I/O', { disks_busy: true }, 700, 'engine'],
  ['a wait for a disk', { ...STILL, disks_busy: true }, undefined, undefined],
  ['no answer after a wait for a disk', { ...STILL, disks_busy: true }, 700, undefined],
  ['no answer after a hung write', { disks_wait_ms: 1000 }, 700, undefined],
  ['a failing disk', { ...STILL, disks_refuse: true }, undefined, undefined],
  ['an engine of release 0.8.0', { ...STILL, disks_busy: undefined }, 700, undefined],
  ['a guest on Xen', { ...STILL, accel: 'xen' }, undefined, undefined],
])('the stall for %s', ([, change, unanswered_ms, expected]) => {
  expect(stallOf(status({ role: 'primary', disks_busy: false, ...change }), unanswered_ms)).toBe(expected);
});

test('both kinds of stall show within 850 ms, whenever they begin', () => {
  const engine = status({ role: 'primary', disks_busy: false });
  expect(stallOf(engine, 850 - STALL_POLL_MS)).toBe('engine');
  const idle = (data_thread_idle_ms: number) => isNearStall({ ...engine, data_thread_idle_ms });
  expect([idle(250), idle(850 - STALL_POLL_MS), idle(599)]).toEqual([false, true, true]);
});

test.for<[name: string, state: string, user_ticks: number, boolean]>([
  ['qemu-system-x86', 'S', 5, false],
  ['qemu-system-x86', 'T', 5, false],
  ['qemu-system-x86', 'R', 5, true],
  ['qemu-system-x86', 'R', 9, true],
  ['disk-writes', 'D', 5, true],
  ['CPU 0/KVM', 'R', 9, false],
  ['CPU 0/KVM', 'R', 5, true],
  ['CPU 0/KVM', 'D', 9, true],
])(
  'whether the thread %s in state %s is at work, with %i ticks after 5',
  ([name, state, user_ticks, expected]) => {
    const thread: Thread = { id: 1, name, state, user_ticks };
    const sleeper: Thread = { id: 2, name: 'worker', state: 'S', user_ticks: 0 };
    expect(isAnyAtWork([sleeper, thread], [sleeper, { ...thread, user_ticks: 5 }])).toBe(expected);
  },
);

test('threads that could not be read are no sign of a hang', () => {
  expect(isAnyAtWork([], [])).toBe(true);
});
