// Nothing unrelated in the cluster may prevent a decision.
import { readFile, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.js';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';

const peer = { connected: false, node: 'n2', engine_id: null, connections: 1 };

async function replicaOfFencedPeer(change?: (cib: string) => string): Promise<Host> {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 4, peer } });
  await host.setCib('fenced', change);
  expect(await host.run('start')).toMatchObject({ code: 0 });
  await host.awaitState('protected', 4);
  await host.deletePeerState();
  return host;
}

test('a slow CIB with odd characters only delays a promotion', async () => {
  const host = await replicaOfFencedPeer((cib) => cib.replaceAll('exit-reason=""', 'exit-reason="\uFFFD"'));
  await writeFile(join(host.folder, 'cluster', 'slow-cibadmin'), String(limits.cluster_tool_ms + 200));
  expect(await host.run('promote')).toMatchObject({ code: 0 });
});

test('a fencing record from before the last contact with the peer permits no promotion', async () => {
  const host = await replicaOfFencedPeer();
  await utimes(join(host.folder, 'cluster', 'fenced'), 1e9, 1e9);
  const promoted = host.run('promote');
  const log = () => readFile(host.paths.log, 'utf8');
  await eventually('the advice', async () => (await log()).includes('stonith_admin --confirm n2'));
  expect(await log()).not.toContain('"mode":"hot"');
  await host.setFenced('n2');
  expect(await promoted).toMatchObject({ code: 0 });
});

test('start names a Pacemaker that is too old', async () => {
  const host = await Host.create();
  await host.setCluster('old-attrd');
  const started = await host.run('start');
  expect(started.code).toBe(5);
  expect(started.reason).toContain('install Pacemaker 2.1.3 or later');
});
