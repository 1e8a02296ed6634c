// The actions of a guest whose sync outlasts them. The mock cluster has no scheduler, so each action waits for its timeout.
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { findBackground } from '../../src/actions/background-record.js';
import { killAndWait } from '../../src/common/process-identity.js';
import { recordedParameters } from '../../src/pacemaker/workarounds/parameter-record.js';
import { childrenOf } from '../../src/state/process-record.js';
import { allProcesses } from '../../src/supervisor/process/kill-all.js';
import { Host } from '../fixtures/host.js';

const SYNCING = { role: 'primary', state: 'syncing', generation: 2 };
const SHORT = { OCF_RESKEY_CRM_meta_timeout: '10000' };

/** Runs an action, and ends the timer that it starts with the test. */
async function postponed(host: Host, action: string, env = {}): Promise<void> {
  expect(await host.run(action, env)).toMatchObject({ code: 0 });
  const timers = await findBackground(join(host.paths.run_dir, 'maintenance-timer'));
  expect(timers).toHaveLength(1);
  onTestFinished(async () => {
    await killAndWait([...timers, ...(await childrenOf(timers[0]?.pid ?? 0))]);
  });
  expect(await host.attribute('maintenance')).toBe('y');
  expect(await host.status()).toMatchObject({ engine: { state: 'syncing' } });
}

/** Pacemaker stays busy, so the maintenance lasts. */
async function waitingGuest(): Promise<Host> {
  const host = await Host.create({ status: SYNCING, demoted: 'parked' });
  const query = `#!/bin/sh\ncat ${host.folder}/cluster/attributes/maintenance@n1 || echo false\n`;
  await writeFile(join(host.folder, 'bin', 'crm_attribute'), query, { mode: 0o755 });
  await host.run('start');
  await host.setCluster('busy');
  return host;
}

test('a second demote and a stop keep the guest, although the CIB has no pending action', async () => {
  const host = await waitingGuest();
  await postponed(host, 'demote', SHORT);
  await postponed(host, 'demote', { OCF_RESKEY_CRM_meta_clone_max: '2', OCF_RESKEY_resync_rate: '4' });
  expect(recordedParameters(host.paths.run_dir)).toMatchObject({ OCF_RESKEY_resync_rate: '4' });
  await host.setAttribute('maintenance', 'n1', 'off');
  await postponed(host, 'stop');
});

test('a stop that cannot begin the maintenance is real', async () => {
  const host = await waitingGuest();
  await postponed(host, 'demote', SHORT);
  await host.setCluster('rejects-maintenance');
  await host.setAttribute('maintenance', 'n1', 'off');
  expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '30000' })).toMatchObject({ code: 0 });
  expect(existsSync(host.paths.run_dir)).toBe(false);
  expect(await host.attribute('maintenance')).toBe('off');
});

test('a demote by hand is not postponed', async () => {
  const host = await waitingGuest();
  expect(await host.run('demote', { OCF_RESKEY_CRM_meta_on_node: '' })).toMatchObject({ code: 0 });
  expect(await host.status()).toMatchObject({ engine: { state: 'parked' } });
  expect(await host.attribute('maintenance')).toBeUndefined();
});

test('the maintenance ends with its lease if the supervisor and the engine have died', async () => {
  const host = await waitingGuest();
  await postponed(host, 'demote', SHORT);
  await killAndWait(await allProcesses(host.paths));
  const record = join(host.folder, 'run', '.maintenance');
  await writeFile(record, (await readFile(record, 'utf8')).replace(/"until":\d+/, '"until":0'));
  expect(await host.run('expire-maintenance')).toMatchObject({ code: 0 });
  expect(await host.attribute('maintenance')).toBeUndefined();
});
