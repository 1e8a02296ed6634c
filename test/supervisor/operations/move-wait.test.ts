import { mkdtemp, rm } from 'node:fs/promises';
import { pino } from 'pino';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { monotonic } from '../../../src/common/clock.js';
import { simulate } from '../../../src/pacemaker/simulate.js';
import { Store } from '../../../src/supervisor/model/store.js';
import { MoveWait } from '../../../src/supervisor/operations/move-wait.js';

vi.mock('../../../src/common/clock.js');
vi.mock('../../../src/pacemaker/pending-actions.js');
vi.mock('../../../src/pacemaker/simulate.js');

afterEach(() => vi.resetAllMocks());

test('a guest keeps waiting for a lost target however late the next demote is, and under a new supervisor', async () => {
  vi.mocked(monotonic).mockReturnValue(0);
  vi.mocked(simulate).mockRejectedValue(new Error('no scheduler'));
  const [store, engine] = [new Store(), { state: 'solo' }];
  const state = { requireSession: () => ({ status: () => Promise.resolve(engine) }) };
  const paths = { run_dir: await mkdtemp('/tmp/kemari-move-') };
  onTestFinished(() => rm(paths.run_dir, { recursive: true }));
  const start = () =>
    new MoveWait({ launch: {}, paths, store, state, log: pino({ enabled: false }) } as never);
  let wait = start();
  const waitsIn = async (name: string) => {
    engine.state = name;
    return (await wait.wait(monotonic(), 1)) !== undefined;
  };
  expect([await waitsIn('solo'), await waitsIn('syncing')]).toEqual([false, true]);
  vi.mocked(monotonic).mockReturnValue(3_600_000);
  expect(await waitsIn('solo')).toBe(true);
  wait = start();
  expect(await waitsIn('solo')).toBe(true);
  store.emit('refreshed', { state: 'protected' } as never);
  expect(await waitsIn('solo')).toBe(false);
  wait = start();
  expect(await waitsIn('solo')).toBe(false);
});
