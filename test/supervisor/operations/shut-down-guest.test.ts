import { pino } from 'pino';
import { expect, test, vi } from 'vitest';
import { monotonic } from '../../../src/common/clock.js';
import { EngineRefusal } from '../../../src/engine/client.js';
import type { EngineState } from '../../../src/engine/messages.js';
import type { EngineSession } from '../../../src/supervisor/process/engine-session.js';
import type { StateStore } from '../../../src/state/store.js';
import { Store } from '../../../src/supervisor/model/store.js';
import { shutDownGuest } from '../../../src/supervisor/operations/shut-down-guest.js';

test('a guest resumed by an abandoned promote is still shut down', async () => {
  const states: EngineState[] = ['handed-over', 'solo', 'solo', 'ended'];
  const pressPowerButton = vi.fn(() => Promise.resolve());
  const session = {
    status: () => Promise.resolve({ state: states.shift() ?? 'ended', generation: 3, swap_generation: null }),
    takeOverDisks: () => Promise.resolve(),
    promote: () => Promise.reject(new EngineRefusal('wrong-role', 'this engine already has the guest')),
    pressPowerButton,
  };
  const stateStore = {
    known: () => ({ generation: 4 }),
    beginGeneration: (_: unknown, commandEngine: () => Promise<void>) => commandEngine(),
  };
  const parts = {
    stateStore: stateStore as unknown as StateStore,
    log: pino({ level: 'silent' }),
    store: new Store(),
  };
  await shutDownGuest(session as unknown as EngineSession, parts, monotonic() + 30_000, false);
  expect(pressPowerButton).toHaveBeenCalledOnce();
  expect(states).toEqual([]);
});

test.each(['refuses', 'accepts'])(
  'a guest that parks late is shut down if the engine %s the first request',
  async (answer) => {
    let state: EngineState = 'solo';
    let generation = 3;
    const session = {
      status: () => Promise.resolve({ state, generation, swap_generation: null, disks_wait_ms: 0 }),
      takeOverDisks: () => Promise.resolve(),
      promote: (_: string, next: number) => Promise.resolve(([state, generation] = ['solo', next])),
      pressPowerButton() {
        state = generation === 3 ? 'parked' : 'ended';
        const isRefused = state === 'parked' && answer === 'refuses';
        return isRefused
          ? Promise.reject(new EngineRefusal('wrong-role', 'the guest is parked'))
          : Promise.resolve();
      },
    };
    const stateStore = {
      known: () => ({ generation }),
      beginGeneration: (_: unknown, commandEngine: () => Promise<void>) => commandEngine(),
    };
    const parts = {
      stateStore: stateStore as unknown as StateStore,
      log: pino({ level: 'silent' }),
      store: new Store(),
    };
    await shutDownGuest(session as unknown as EngineSession, parts, monotonic() + 30_000, false);
    expect(state).toBe('ended');
  },
);

test('output during shutdown does not wait for a stopped secondary', async () => {
  const states: EngineState[] = ['protected', 'protected', 'frozen', 'solo', 'ended'];
  const enterSolo = vi.fn(() => Promise.resolve());
  const session = {
    status: () => Promise.resolve({ state: states.shift() ?? 'ended', generation: 3, swap_generation: null }),
    pressPowerButton: () => Promise.resolve(),
    enterSolo,
  };
  const begun = vi.fn();
  const stateStore = {
    known: () => ({ generation: 3 }),
    beginGeneration: (next: unknown, commandEngine: () => Promise<void>) => {
      begun(next);
      return commandEngine();
    },
  };
  const parts = {
    stateStore: stateStore as unknown as StateStore,
    log: pino({ level: 'silent' }),
    store: { model: { outdate_notice: 3 } } as never,
  };
  await shutDownGuest(session as unknown as EngineSession, parts, monotonic() + 30_000, true);
  expect(begun).toHaveBeenCalledExactlyOnceWith({ generation: 4, sync: 'solo' });
  expect(enterSolo).toHaveBeenCalledExactlyOnceWith(4, undefined);
});
