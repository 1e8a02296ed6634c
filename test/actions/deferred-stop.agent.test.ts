import { existsSync } from 'node:fs';
import { mkdir, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { findBackground } from '../../src/actions/background-record.js';
import { testWithPacemaker as test } from '../fixtures/cib-file.js';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';
import { withFailedMonitor, withStandby } from '../fixtures/timed-out.js';

const solo = { role: 'primary', state: 'solo', generation: 2 };
const inSync = { role: 'secondary', state: 'in-sync', generation: 2 };
const timeout = { OCF_RESKEY_CRM_meta_timeout: '120000' };
const timedOut = (cib: string) => withFailedMonitor(cib, 'n1', 2);

/** Starts an instance whose stop asks the real scheduler. */
async function started(status: Readonly<Record<string, unknown>>, change: (cib: string) => string) {
  const host = await Host.create({ status, demoted: 'parked' });
  await host.run('start');
  await host.setCib('protected', change);
  const [bin, mock] = [join(host.folder, 'bin'), join(host.folder, 'mock')];
  const real = (name: string) => `CIB_file=${host.folder}/cluster/cib.xml exec /usr/sbin/${name} "$@"`;
  const script = (name: string, body: string) =>
    writeFile(join(bin, name), `#!/bin/sh\n${body}\n`, { mode: 0o755 });
  await mkdir(mock);
  await rename(join(bin, 'cibadmin'), join(mock, 'cibadmin'));
  await script(
    'cibadmin',
    `case "$*" in *@op-status=\\'2*) ${real('cibadmin')} ;; esac; exec ${mock}/cibadmin "$@"`,
  );
  await script('crm_simulate', real('crm_simulate'));
  return host;
}

test.for([
  ['parked', solo],
  ['in-sync', inSync],
] as const)('a restart after a timeout leaves the copy %s', async ([state, status]) => {
  const host = await started(status, timedOut);
  const { engine } = await host.record();
  expect(await host.run('stop', timeout)).toMatchObject({ code: 0 });
  expect(await host.status()).toMatchObject({ engine: { state } });
  expect(await findBackground(host.paths.deferred_stop)).toHaveLength(1);
  expect(await host.run('start')).toMatchObject({ code: 0 });
  expect(await findBackground(host.paths.deferred_stop)).toEqual([]);
  expect(await host.record()).toMatchObject({ engine });
});

/** The CIB after Pacemaker has recorded the stop on n1. */
const stopped = (cib: string) =>
  cib.replace(
    /(<node_state id="1"[^]*?<lrm_resource id="vm1"[^>]*>)[^]*?(<\/lrm_resource>)/,
    '$1<lrm_rsc_op id="vm1_last_0" operation_key="vm1_stop_0" operation="stop" on_node="n1" call-id="99" rc-code="0" op-status="0" interval="0" ' +
      'transition-key="1:9:0:00000000-0000-0000-0000-000000000000"/>$2',
  );

test('a kept guest gets a probe if Pacemaker drops the start, and stops once Pacemaker is gone', async () => {
  const host = await started(solo, timedOut);
  expect(await host.run('stop', timeout)).toMatchObject({ code: 0 });
  await host.setCib('protected', (cib) => withStandby(stopped(cib), 'n1'));
  await eventually('the request', async () => (await host.clusterCalls()).includes('vm1 refreshed on n1'));
  expect(await host.status()).toMatchObject({ engine: { state: 'parked' } });
  await writeFile(join(host.folder, 'bin', 'crm_simulate'), '#!/bin/sh\nexit 102\n');
  await eventually('the stop', () => !existsSync(host.paths.run_dir));
  expect(await host.journal()).toContain('{"command":"press-power-button"}');
});

test.for([
  ['after a verdict', inSync, (cib: string) => withFailedMonitor(cib, 'n1', 0)],
  ['without a start', inSync, (cib: string) => withStandby(timedOut(cib), 'n1')],
  ['of an instance without a copy', {}, timedOut],
  ['of a hung engine', { ...inSync, data_thread_idle_ms: 60_000 }, timedOut],
] as const)('a stop %s is real', async ([, status, change]) => {
  const host = await started(status, change);
  expect(await host.run('stop', timeout)).toMatchObject({ code: 0 });
  expect(existsSync(host.paths.run_dir)).toBe(false);
});
