import { mkdtemp, rm } from 'node:fs/promises';
import { pino } from 'pino';
import { expect, onTestFinished, test, vi } from 'vitest';
import { pathsOf } from '../../src/common/paths.js';
import { DurableStore } from '../../src/state/durable-state.js';
import type { Launch } from '../../src/state/launch.js';
import { StateStore } from '../../src/state/store.js';

const uuid = '6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f';

test('a failed final check rolls the generation back without telling the engine', async () => {
  const folder = await mkdtemp('/tmp/kemari-store-');
  onTestFinished(() => rm(folder, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_STATE_DIR: folder });
  const launch = { node: 'n1', vm_uuid: uuid } as Launch;
  const store = new DurableStore(paths);
  const stateStore = new StateStore(paths, launch, store, pino({ level: 'silent' }));
  await stateStore.open();
  await stateStore.save({ generation: 4, owner: 'n1', role: 'primary', sync: 'protected' });
  const commandEngine = vi.fn(() => Promise.resolve());

  const begun = stateStore.beginGeneration({ generation: 5, sync: 'solo' }, commandEngine, async () => {
    // The final check runs after the write.
    expect(await store.load()).toMatchObject({ generation: 5, sync: 'solo' });
    return 'no quorum any more';
  });
  await expect(begun).rejects.toMatchObject({ code: 'unavailable', message: 'no quorum any more' });
  expect(commandEngine).not.toHaveBeenCalled();
  expect(await store.load()).toMatchObject({ generation: 4, sync: 'protected' });

  await stateStore.beginGeneration({ generation: 5, sync: 'solo' }, commandEngine);
  expect(commandEngine).toHaveBeenCalledOnce();
  expect(await store.load()).toMatchObject({ generation: 5, sync: 'solo' });
});
