import { expect, onTestFinished, test, vi } from 'vitest';
import { monotonic } from '../../src/common/clock.js';
import { limits } from '../../src/common/limits.js';
import type { EngineStatus } from '../../src/engine/messages.js';
import { hasPoweredOff } from '../../src/engine/power-off.js';
import { stopUnhealthyGuest } from '../../src/supervisor/health/stop-unhealthy-guest.js';
import type { EngineSession } from '../../src/supervisor/process/engine-session.js';
import { pino } from 'pino';

const clock = vi.hoisted(() => ({ now: 0 }));
vi.mock('../../src/common/clock.js', () => ({ monotonic: () => clock.now }));
vi.mock('node:timers/promises', () => ({ setTimeout: (ms: number) => Promise.resolve((clock.now += ms)) }));

/** A guest that obeys only request number `obeyed`. The second request fails. */
function guest(obeyed: number) {
  onTestFinished(() => {
    clock.now = 0;
  });
  const requests: [string, number][] = [];
  const request = (name: string) => () => {
    requests.push([name, monotonic()]);
    return requests.length === 2 ? Promise.reject(new Error('no answer')) : Promise.resolve();
  };
  const owner = {
    status: () => Promise.resolve({ state: requests.length < obeyed ? 'solo' : 'ended' } as EngineStatus),
    configure: () => Promise.resolve(),
    pressPowerButton: request('acpi'),
    agentShutdown: request('agent'),
  };
  return { owner, requests };
}

const INTERVAL = limits.shutdown_repeat_ms;

test.for(['acpi', 'agent'] as const)('a request by %s is repeated, also after an error', async (mode) => {
  const { owner, requests } = guest(3);
  expect(await hasPoweredOff(owner, mode, 80_000)).toBe(true);
  expect(requests).toEqual([1, 2, 3].map((count) => [mode, count * INTERVAL]));
});

test('the repeats do not extend the deadline', async () => {
  expect(await hasPoweredOff(guest(Infinity).owner, 'acpi', 80_000)).toBe(false);
  expect(monotonic()).toBe(80_000);
});

test('an unhealthy guest is asked again too', async () => {
  const { owner, requests } = guest(3);
  const plan = { mode: 'acpi', shutdown: 80_000, end: 90_000 } as const;
  const ended = await stopUnhealthyGuest(owner as unknown as EngineSession, pino({ level: 'silent' }), plan);
  expect(ended?.state).toBe('ended');
  expect(requests.map(([, at]) => at)).toEqual([0, INTERVAL, 2 * INTERVAL]);
});
