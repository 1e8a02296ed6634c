// NTP or an administrator may step the wall clock at any time.
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';

const jumping = { NODE_OPTIONS: `--import=${join(import.meta.dirname, '../fixtures/jumping-clock.mjs')}` };
const peer = { connected: false, node: 'n2', engine_id: null, connections: 1 };

test('all actions tolerate wall clock steps', async () => {
  const replica = { role: 'secondary', state: 'in-sync', generation: 2, peer };
  const host = await Host.create({ status: replica });
  await host.setCib('fenced');
  expect(await host.run('start', jumping)).toMatchObject({ code: 0 });
  expect(await host.run('promote', jumping)).toMatchObject({ code: 0 });
  expect(await host.run('monitor', jumping)).toMatchObject({ code: 8 });
  await eventually('a score', async () => (await host.attribute('master-vm1')) === '10000');
  expect(await host.run('demote', jumping)).toMatchObject({ code: 0 });
  expect(await host.run('stop', jumping)).toMatchObject({ code: 0 });
  expect(await host.run('monitor', jumping)).toMatchObject({ code: 7 });
});
