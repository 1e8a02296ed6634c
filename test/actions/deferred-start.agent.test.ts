import { existsSync, readFileSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { findBackground } from '../../src/actions/background-record.js';
import { cancelDeferredStart } from '../../src/actions/deferred-start.js';
import { isAlive } from '../../src/common/process-identity.js';
import { eventually } from '../fixtures/eventually.js';
import { failoverCib } from '../fixtures/failover-cib.js';
import { Host, type Script } from '../fixtures/host.js';

const RECURRING = { OCF_RESKEY_CRM_meta_interval: '10000' };
const PROMOTABLE = { OCF_RESKEY_CRM_meta_promotable: 'true' };

/** Runs the start action of a spare node while the replica on n2 awaits its promotion. */
async function startDuringFailover(script: Script = {}): Promise<Host> {
  const host = await Host.create(script);
  onTestFinished(() => cancelDeferredStart(host.paths));
  await host.setCib('fenced', () => failoverCib());
  await host.setAttribute('kemari-vm1-disk', 'n2', '1:n3:protected:replica');
  expect(await host.run('start', PROMOTABLE)).toMatchObject({ code: 0 });
  return host;
}

async function promotePeer(host: Host): Promise<void> {
  await host.setCib('fenced', () => failoverCib({ operation: 'promote' }));
  await host.setAttribute('kemari-vm1-disk', 'n2', '2:n2:solo:primary');
}

const finished = (host: Host) =>
  eventually(
    'the end of the deferred start',
    async () => (await findBackground(host.paths.deferred_start)).length === 0,
  );

test('a spare node starts its engine after the promotion, and monitors succeed throughout', async () => {
  const host = await startDuringFailover();
  expect(await host.journal()).toEqual([]);
  expect(await host.clusterCalls()).toEqual([]);
  expect(await host.run('monitor', RECURRING)).toMatchObject({ code: 0 });
  await promotePeer(host);
  while (existsSync(host.paths.deferred_start))
    expect(await host.run('monitor', RECURRING)).toMatchObject({ code: 0 });
  expect(await host.status()).toMatchObject({ phase: 'running', engine: { state: 'empty' } });
  await host.awaitScore('-INFINITY');
});

test('stop cancels a deferred start', async () => {
  const host = await startDuringFailover();
  const background = await findBackground(host.paths.deferred_start);
  expect(background).toHaveLength(1);
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect(background.filter(isAlive)).toEqual([]);
  expect(await host.run('monitor', RECURRING)).toMatchObject({ code: 7 });
});

test('a failed deferred start fails the monitor, and the next start reports the reason', async () => {
  const host = await startDuringFailover({ behaviour: 'dies-early' });
  await promotePeer(host);
  await finished(host);
  expect(await host.run('monitor', RECURRING)).toMatchObject({ code: 7 });
  expect(readFileSync(host.paths.log, 'utf8')).toMatch(/the deferred start failed: .*no userfaultfd/);
  // The next start must not be deferred, even if a promotion is pending again.
  await host.setCib('fenced', () => failoverCib());
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect((await host.run('start', PROMOTABLE)).reason).toContain('the kernel has no userfaultfd');
});

test.each(['start', 'reload-agent'])('%s waits for a deferred start', async (action) => {
  const host = await startDuringFailover();
  const running = host.run(action, PROMOTABLE);
  await promotePeer(host);
  expect(await running).toMatchObject({ code: 0 });
  expect(await host.status()).toMatchObject({ phase: 'running' });
});

test('a reload succeeds if the deferred start outlasts it, and a monitor hands over the values', async () => {
  const host = await startDuringFailover();
  const [background] = await findBackground(host.paths.deferred_start);
  if (!background) throw new Error('there is no deferred start');
  const changed = { ...PROMOTABLE, OCF_RESKEY_log_level: 'debug' };
  process.kill(background.pid, 'SIGSTOP');
  const result = await host
    .run('reload-agent', { ...changed, OCF_RESKEY_CRM_meta_timeout: '1000' })
    .finally(() => process.kill(background.pid, 'SIGCONT'));
  expect(result).toMatchObject({ code: 0 });
  await promotePeer(host);
  await finished(host);
  expect(await host.run('monitor', { ...RECURRING, ...changed })).toMatchObject({ code: 0 });
  await expect
    .poll(() => JSON.parse(readFileSync(host.paths.launch, 'utf8')) as unknown, { timeout: 60_000 })
    .toMatchObject({ log_level: 'debug' });
});

test('promote waits for a deferred start and then refuses to boot a second guest', async () => {
  const host = await startDuringFailover();
  const promoting = host.run('promote');
  await promotePeer(host);
  expect(await promoting).toMatchObject({ code: 1 });
  expect(await host.status()).toMatchObject({ phase: 'running', engine: { state: 'empty' } });
});
