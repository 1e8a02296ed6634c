import { pino } from 'pino';
import { expect, test, vi } from 'vitest';
import type { EngineSession } from '../../../src/supervisor/process/engine-session.js';
import type { StateStore } from '../../../src/state/store.js';
import { EarlyResume } from '../../../src/supervisor/instance/early-resume.js';

const log = pino({ level: 'silent' });

/** Minimal stubs of the engine session and the state store. */
function parts(state: string, outdated_through = 0, swap_generation: number | null = null) {
  const promote = vi.fn(() => Promise.resolve());
  const takeOverDisks = vi.fn(() => Promise.resolve());
  const session = {
    status: () => Promise.resolve({ state, generation: 7, swap_generation, peer: { connections: 2 } }),
    takeOverDisks,
    promote,
  };
  const begun = vi.fn();
  const stateStore = {
    known: () => ({ generation: 9, outdated_through }),
    beginGeneration: (next: unknown, commandEngine: () => Promise<void>) => {
      begun(next);
      return commandEngine();
    },
  };
  return {
    session: session as unknown as EngineSession,
    stateStore: stateStore as unknown as StateStore,
    takeOverDisks,
    promote,
    begun,
  };
}

test('an early resume is recorded first, and is pending until it ends', async () => {
  const { session, stateStore, promote } = parts('handed-over');
  const earlyResume = new EarlyResume(stateStore, log);
  const record = vi.fn(() => Promise.resolve());
  await earlyResume.begin(session, record);
  expect(record).toHaveBeenCalledBefore(promote);
  expect(promote).toHaveBeenCalledExactlyOnceWith('hot', 10, expect.any(Number), 2);
  expect(earlyResume.isPending).toBe(true);
  earlyResume.end();
  expect(earlyResume.isPending).toBe(false);
});

test.each([
  ['that waits for its primary', 'in-sync', 0],
  ['that runs already', 'solo', 0],
  ['that is marked outdated', 'handed-over', 7],
])('a guest %s is not resumed', async (_, state, outdated_through) => {
  const { session, stateStore, promote } = parts(state, outdated_through);
  const earlyResume = new EarlyResume(stateStore, log);
  await earlyResume.begin(session, () => Promise.resolve());
  expect(promote).not.toHaveBeenCalled();
  expect(earlyResume.isPending).toBe(false);
});

test.each([
  ['has no other copy', null, { generation: 10, sync: 'solo' }],
  ['its former node keeps as a replica', 12, { generation: 12, sync: 'protected' }],
])('a guest that %s starts the correct generation', async (_, swap, expected) => {
  const { session, stateStore, takeOverDisks, promote, begun } = parts('handed-over', 0, swap);
  await new EarlyResume(stateStore, log).begin(session, () => Promise.resolve());
  expect(takeOverDisks).toHaveBeenCalledBefore(begun);
  expect(begun).toHaveBeenCalledExactlyOnceWith(expected);
  expect(promote).toHaveBeenCalledExactlyOnceWith('hot', expected.generation, expect.any(Number), 2);
});

test('a prepared generation that has been superseded is not started', async () => {
  const { session, stateStore, promote } = parts('handed-over', 0, 8);
  await new EarlyResume(stateStore, log).begin(session, () => Promise.resolve());
  expect(promote).not.toHaveBeenCalled();
});
