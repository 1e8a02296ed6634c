import { pino } from 'pino';
import { beforeEach, expect, test, vi } from 'vitest';
import { hasQuorum } from '../../../src/pacemaker/tools.js';
import type { EngineSession } from '../../../src/supervisor/process/engine-session.js';
import { runUnprotected } from '../../../src/supervisor/fencing/run-unprotected.js';
import type { StateStore } from '../../../src/state/store.js';

vi.mock('../../../src/pacemaker/tools.js', () => ({ hasQuorum: vi.fn() }));

const steps: string[] = [];
beforeEach(() => {
  steps.length = 0;
  vi.mocked(hasQuorum).mockReset();
});

/** A frozen guest whose replica is proven to be outdated. */
function attempt(status: object = {}): Promise<void> {
  const peer = { connected: false, node: 'n2', connections: 2 };
  const session = {
    status: () => Promise.resolve({ state: 'frozen', peer, ...status }),
    enterSolo: () => {
      steps.push('told');
      return Promise.resolve();
    },
  };
  const stateStore = {
    beginGeneration: async (
      _: unknown,
      commandEngine: () => Promise<void>,
      obstacle: () => Promise<string | undefined>,
    ) => {
      steps.push('written');
      const why = await obstacle();
      if (why !== undefined) throw new Error(why);
      await commandEngine();
    },
  };
  return runUnprotected(
    session as unknown as EngineSession,
    { stateStore: stateStore as unknown as StateStore, log: pino({ level: 'silent' }) },
    { generation: 5, connections: 2, proof: 'fenced' },
  );
}

test('quorum is checked after the state write, and the guest stays frozen without it', async () => {
  vi.mocked(hasQuorum).mockImplementation(() => {
    steps.push('asked');
    return Promise.resolve(steps.length > 2);
  });
  await expect(attempt()).rejects.toThrow('quorum was lost while writing state.json');
  expect(steps).toEqual(['written', 'asked']);
  await attempt();
  expect(steps).toEqual(['written', 'asked', 'written', 'asked', 'told']);
});

test.each([
  ['has a connected peer again', { peer: { connected: true, node: 'n2', connections: 2 } }],
  ['has had a new connection since the proof', { peer: { connected: false, node: 'n2', connections: 3 } }],
  ['already runs unprotected', { state: 'solo' }],
])('the proof is rejected for a guest that %s', async (_, status) => {
  await expect(attempt(status)).rejects.toMatchObject({ code: 'refused' });
  expect(steps).toEqual([]);
});
