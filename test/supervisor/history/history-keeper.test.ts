import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { monotonic } from '../../../src/common/clock.js';
import type { EngineStatus } from '../../../src/engine/messages.js';
import { fromAttribute, loadEvents, toAttribute } from '../../../src/history/record.js';
import type { SupervisorParts } from '../../../src/supervisor/cluster/parts.js';
import { HistoryKeeper } from '../../../src/supervisor/history/history-keeper.js';
import { Store } from '../../../src/supervisor/model/store.js';
import { backup } from '../../history/samples.js';

const engine = (state: string) => ({ state, peer: { node: 'n1' } }) as EngineStatus;

async function keeperOf(peerRecord = '') {
  const paths = { resource: 'vm1', state_dir: await mkdtemp('/tmp/kemari-history-') };
  onTestFinished(() => rm(paths.state_dir, { recursive: true, force: true }));
  const attribute = vi.fn((key: string) =>
    Promise.resolve(new Map(key === 'history' ? [['n1', peerRecord]] : [])),
  );
  const store = new Store();
  const warn = vi.fn();
  const keeper = new HistoryKeeper({
    ...{ paths, store, launch: { node: 'n2' }, log: { warn } },
    cluster: {
      attribute,
      status: () => Promise.resolve({ nodes: [{ name: 'n1', online: true, standby: true }] }),
    },
    attributes: { verify: () => Promise.resolve(true), settle: () => Promise.resolve(true) },
  } as unknown as SupervisorParts);
  return { keeper, paths, attribute, warn, published: () => fromAttribute(store.model.history ?? '') };
}

test('a failover causes no query and no write until the exchange', async () => {
  const { keeper, paths, attribute, published } = await keeperOf(toAttribute([backup(1)]));
  keeper.noteStart({ kind: 'failover', from: 'n1', heard_at: monotonic() - 3000 });
  keeper.see({ name: 'unprotected', reason: 'no secondary is connected' }, engine('solo'));
  expect([attribute.mock.calls, published()]).toEqual([[], []]);
  await keeper.exchange();
  keeper.see({ name: 'protected', reason: null }, engine('protected'));
  await keeper.exchange();
  expect(published()).toMatchObject([
    backup(1),
    {
      kind: 'failover',
      from: 'n1',
      node: 'n2',
      gap_ms: expect.toSatisfy((ms: number) => ms >= 3000) as number,
    },
    { kind: 'unprotected', after: 'failover', end_ms: expect.any(Number) as number },
  ]);
  await expect.poll(() => loadEvents(paths)).toEqual(published());
});

test('a stop ends and stores the period without protection', async () => {
  const { keeper, paths } = await keeperOf();
  await keeper.exchange();
  keeper.see({ name: 'unprotected', reason: 'no secondary is connected' }, engine('solo'));
  await keeper.finish();
  expect(await loadEvents(paths)).toMatchObject([
    { cause: 'n1 was in standby', end_ms: expect.any(Number) as number },
  ]);
});

test('the other nodes replace a damaged file', async () => {
  const { keeper, paths } = await keeperOf(toAttribute([backup(1)]));
  await writeFile(`${paths.state_dir}/history.json`, '{"vers');
  await keeper.exchange();
  await expect.poll(() => loadEvents(paths)).toEqual([backup(1)]);
});

test('an unwritable file does not hold back the attribute, and is written later', async () => {
  const { keeper, paths, warn, published } = await keeperOf();
  await rm(paths.state_dir, { recursive: true });
  keeper.noteBackup('full');
  await keeper.exchange();
  expect(published()).toMatchObject([{ kind: 'backup' }]);
  await expect.poll(() => warn.mock.calls).toHaveLength(1);
  await mkdir(paths.state_dir);
  await keeper.exchange();
  await expect.poll(() => loadEvents(paths)).toEqual(published());
});
