import { pino } from 'pino';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { EngineState, PortStatus } from '../../../src/engine/messages.js';
import { promotionScores } from '../../../src/pacemaker/simulate.js';
import { queryAttributes } from '../../../src/pacemaker/tools.js';
import { NetworkWatch } from '../../../src/supervisor/network/network-watch.js';
import { ClusterReader } from '../../../src/supervisor/cluster/cluster-reader.js';
import { SCHEDULE } from '../../../src/supervisor/model/schedule.js';
import { Store } from '../../../src/supervisor/model/store.js';

vi.mock('../../../src/pacemaker/tools.js', () => ({ queryAttributes: vi.fn() }));
vi.mock('../../../src/pacemaker/simulate.js', () => ({ promotionScores: vi.fn() }));
vi.mock('../../../src/common/clock.js', () => ({ monotonic: () => Date.now() }));

const announce = vi.fn(() => Promise.resolve());
let watch: NetworkWatch;
let store: Store;
let queried_at: number;
let replica: string;

function cluster(network: string, scores: [string, string], scheduled: [number, number] = [500, 1000]) {
  const byNode = <Value>([n1, n2]: [Value, Value]) => Promise.resolve(new Map(Object.entries({ n1, n2 })));
  vi.mocked(queryAttributes).mockImplementation((name) =>
    byNode(name === 'master-vm1' ? scores : ['', name === 'kemari-vm1' ? replica : network]),
  );
  vi.mocked(promotionScores).mockImplementation(() => byNode(scheduled));
}

type Situation = Partial<{ state: EngineState; silent: boolean; isPromoted: boolean; changes: number }>;

/** Shows the watch one engine status, and returns its stance a second later. */
async function tick(
  port: PortStatus['state'],
  { state = 'protected', silent = false, isPromoted = true, changes = 0 }: Situation = {},
) {
  const engine = {
    state,
    ports: [{ device: 'k0', state: port, missing_vlans: 0, reason: null, unchanged_ms: 2000, changes }],
    // Only a primary sets `silent`.
    peer: {
      connected: true,
      silent: silent && state !== 'in-sync',
      silence_ms: silent ? 1000 : 0,
      node: 'n2',
      engine_id: null,
      connections: 1,
    },
  };
  watch.see({ announce }, engine, isPromoted);
  if (
    SCHEDULE.network(store.model, { began_at: queried_at, ended_at: queried_at }, Date.now()) <= Date.now()
  ) {
    queried_at = Date.now();
    await watch.query();
  }
  await vi.advanceTimersByTimeAsync(1000);
  return watch.stance(engine);
}

beforeEach(() => {
  vi.useFakeTimers();
  vi.clearAllMocks();
  replica = 'in sync';
  [store, queried_at] = [new Store(), -Infinity];
  store.update({ phase: 'running' });
  const launch = { resource: 'vm1', node: 'n1' };
  watch = new NetworkWatch(
    {
      launch,
      store,
      cluster: new ClusterReader('vm1'),
      log: pino({ enabled: false }),
    },
    { apply: (ports) => [...ports] },
  );
  cluster('up', ['500', '1000']);
});
afterEach(() => vi.useRealTimers());

test('a working network causes no query, and an isolated bridge few', async () => {
  for (let second = 0; second < 60; second += 1) await tick('up');
  expect(queryAttributes).not.toHaveBeenCalled();
  cluster('isolated', ['10000', '1000']);
  for (let second = 0; second < 60; second += 1) expect(await tick('isolated')).toBe('none');
  expect(queryAttributes).toHaveBeenCalledTimes(4);
});

test('a primary yields only to a ready replica on a live sync link', async () => {
  for (const state of ['solo', 'syncing', 'frozen'] as const)
    expect(await tick('down', { state })).toBe('none');
  expect(await tick('down', { silent: true })).toBe('none');
  expect(await tick('down', { isPromoted: false })).toBe('none');
  expect(await tick('down')).toBe('yield');
  replica = 'in sync, checking';
  expect(await tick('down')).toBe('none');
  replica = 'in sync';
  cluster('up', ['500', '100']);
  expect(await tick('down')).toBe('none');
});

test('a primary forces the switchover only if the scheduler would promote the replica', async () => {
  cluster('up', ['10000', '1000'], [1_000_000, 1000]);
  expect([await tick('down'), await tick('down')]).toEqual(['yield', 'yield']);
  cluster('up', ['500', '1000'], [1_000_000, -1_000_000]);
  expect(await tick('down')).toBe('yield');
  cluster('up', ['500', '1000'], [1_000_000, 1000]);
  expect(await tick('down')).toBe('force');
  cluster('up', ['-INFINITY', '1000'], [-1_000_000, 1000]);
  expect(await tick('down')).toBe('force');
  expect(await tick('down', { silent: true })).toBe('none');
});

test('a secondary refuses a move only while it hears the primary', async () => {
  expect(await tick('down', { state: 'in-sync' })).toBe('refuse');
  expect(await tick('down', { state: 'in-sync', silent: true })).toBe('none');
  expect(await tick('down', { state: 'handed-over' })).toBe('none');
});

test('only a primary announces the guest after a change of a port', async () => {
  await tick('up', { state: 'in-sync' });
  await tick('up', { state: 'in-sync', changes: 1 });
  await tick('up', { changes: 1 });
  expect(announce).not.toHaveBeenCalled();
  await tick('up', { changes: 2 });
  expect(announce).toHaveBeenCalledOnce();
});
