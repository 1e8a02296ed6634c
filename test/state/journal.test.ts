// How state.json refers to a failover journal.
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { pino } from 'pino';
import { expect, onTestFinished, test } from 'vitest';
import { pathsOf } from '../../src/common/paths.js';
import { DurableStore } from '../../src/state/durable-state.js';
import type { Launch } from '../../src/state/launch.js';
import { StateStore } from '../../src/state/store.js';
import { status } from '../fixtures/evidence.js';

const EARLY = { generation: 6, sync: 'solo', outdated_through: 5, journal: 5 } as const;
const WAITING = { state: 'waiting', bytes: 1, limit_bytes: 2, pending_batches: 1, error: null } as const;

async function survivor(obstacle?: string) {
  const folder = await mkdtemp('/tmp/kemari-journal-');
  onTestFinished(() => rm(folder, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_STATE_DIR: folder });
  const launch = { node: 'n1', vm_uuid: '6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f' } as Launch;
  const start = async () => {
    const store = new StateStore(paths, launch, new DurableStore(paths), pino({ level: 'silent' }));
    await store.open();
    return store;
  };
  const store = await start();
  await writeFile(paths.journal, '');
  await store
    .beginGeneration(
      EARLY,
      () => Promise.resolve(),
      () => Promise.resolve(obstacle),
    )
    .catch(() => undefined);
  const stored = async () => {
    const { version, journal } = JSON.parse(await readFile(paths.state, 'utf8')) as Record<string, unknown>;
    return [version, journal, existsSync(paths.journal)];
  };
  return { store, paths, start, stored };
}

test('state.json has a version that release 0.4.0 refuses until the journal is merged', async () => {
  const { store, paths, stored } = await survivor();
  const solo = { role: 'primary', state: 'solo', generation: 6 } as const;
  await store.saveAfter(status({ ...solo, journal: WAITING }));
  expect(await stored()).toEqual([3, 5, true]);
  await rm(paths.journal);
  await store.saveAfter(status(solo));
  expect(await stored()).toEqual([2, undefined, false]);
});

test('a restart keeps the journal until a later primary connects', async () => {
  const { start, stored } = await survivor();
  const store = await start();
  await store.saveAfter(status({}));
  await store.saveAfter(status({ state: 'in-sync', generation: 5 }));
  expect(await stored()).toEqual([3, 5, true]);
  await store.saveAfter(status({ state: 'receiving', generation: 6 }));
  expect(await stored()).toEqual([2, undefined, false]);
});

test('the journal of a promotion that was rolled back does not count', async () => {
  const { start, stored } = await survivor('no quorum');
  expect(await stored()).toEqual([2, undefined, true]);
  await start();
  expect(await stored()).toEqual([2, undefined, false]);
});

test('a stop forgets the journal only if it is merged', async () => {
  const { store, paths, stored } = await survivor();
  await store.saveAtStop(undefined);
  expect(await stored()).toEqual([3, 5, true]);
  await rm(paths.journal);
  await store.saveAtStop(undefined);
  expect(await stored()).toEqual([2, undefined, false]);
});
