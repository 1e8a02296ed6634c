// A switchover pauses the guest until the target resumes it. Preparation must precede that pause, and cluster actions
// must follow it.
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { killAndWait } from '../../../src/common/process-identity.js';
import { formatConstraint } from '../../../src/pacemaker/fencing-constraint.js';
import { eventually } from '../../fixtures/eventually.js';
import { Host } from '../../fixtures/host.js';

const CONNECTED = { connected: true, node: 'n2', engine_id: null, connections: 4 };
const OTHER = '0d6c2a54-88c3-4a5e-9e5a-3d1f0c2b7a99';
const unpromoted = { OCF_RESKEY_CRM_meta_interval: '6000', OCF_RESKEY_CRM_meta_role: 'Unpromoted' };

test('the score is removed before the switchover and restored if it fails', async () => {
  const host = await Host.create({
    status: { role: 'primary', state: 'protected', generation: 2 },
    mute: 'demote',
  });
  await host.run('start');
  await host.awaitScore('10000');
  const demoting = host.run('demote', { OCF_RESKEY_CRM_meta_timeout: '9000' });
  await host.awaitScore(undefined);
  expect(await demoting).toMatchObject({ code: 1 });
  await host.awaitScore('10000');
});

test('the source reverses roles if the target publishes its replica', async () => {
  const host = await Host.create({
    status: { role: 'primary', state: 'protected', generation: 2, peer: CONNECTED },
    demoted: 'swapped',
  });
  await host.run('start');
  await host.awaitScore('10000');
  await host.setAttribute('kemari-vm1-disk', 'n2', '4:n1:protected:replica');
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect((await host.journal()).filter((line) => line.includes('"command":"demote"')).join()).toContain(
    '"swap_generation":5',
  );
  expect(await host.state()).toMatchObject({
    role: 'secondary',
    sync: 'protected',
    generation: 5,
    owner: 'n2',
  });
  await host.awaitScore('1000');
  expect(await host.run('monitor')).toMatchObject({ code: 0 });
});

test('a power-off during the switchover leaves a clean state', async () => {
  const status = { role: 'primary', state: 'protected', generation: 2 };
  const host = await Host.create({ status });
  await host.run('start');
  await host.awaitState('protected', 2);
  await host.setEngineScript({
    status,
    events: [{ event: 'guest-ended', generation: 2 }],
    demoted: 'discarded',
  });
  await eventually('the event', async () => (await readFile(host.paths.log, 'utf8')).includes('guest-ended'));
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await host.state()).toMatchObject({ role: 'secondary', sync: 'clean', generation: 2 });
});

test('a guest is not handed over to a node that is about to be fenced', async () => {
  const host = await Host.create({
    status: { role: 'primary', state: 'protected', generation: 2, peer: CONNECTED },
  });
  await host.run('start');
  await host.awaitScore('10000');
  await host.setCib('protected', (cib) =>
    cib.replace('uname="n2" in_ccm="true" crmd="online"', 'uname="n2" in_ccm="false" crmd="offline"'),
  );
  const demoting = host.run('demote');
  await host.awaitScore(undefined);
  await sleep(1000);
  expect((await host.journal()).filter((line) => line.includes('"command":"demote"'))).toEqual([]);
  // The peer rejoins.
  await host.setCib('protected');
  expect(await demoting).toMatchObject({ code: 0 });
});

describe('a guest that was handed over', () => {
  const replica = { role: 'secondary', generation: 2, peer: CONNECTED };

  async function handedOver(more: object = {}): Promise<Host> {
    const host = await Host.create({ status: { ...replica, state: 'in-sync' }, ...more });
    await host.run('start');
    await host.awaitScore('1000');
    await host.setEngineScript({ status: { ...replica, state: 'handed-over' }, ...more });
    return host;
  }

  /** Waits until the engine has executed the promote, which would otherwise overwrite the test's next scripted status. */
  async function awaitResume(host: Host): Promise<void> {
    await host.awaitState('solo', 3);
    await host.awaitScore('10000');
  }

  const commands = async (host: Host, command: string) =>
    (await host.journal()).filter((line) => line.includes(`"command":"${command}"`));

  test('resumes before the promote, which finds it running', async () => {
    const host = await handedOver();
    await awaitResume(host);
    expect(await commands(host, 'promote')).toEqual([
      '{"command":"promote","mode":"hot","generation":3,"connections":4}',
    ]);
    expect(await host.run('monitor', unpromoted)).toMatchObject({ code: 0 });
    expect(await host.run('promote')).toMatchObject({ code: 0 });
    expect(await host.run('monitor')).toMatchObject({ code: 8 });
    expect(await commands(host, 'promote')).toHaveLength(1);
  });

  test('is protected immediately after a role reversal', async () => {
    const host = await Host.create({ status: { ...replica, state: 'in-sync' } });
    await host.run('start');
    await host.awaitScore('1000');
    await host.setEngineScript({ status: { ...replica, state: 'handed-over', swap_generation: 5 } });
    await host.awaitState('protected', 5);
    await host.awaitScore('10000');
    expect(await commands(host, 'promote')).toEqual([
      '{"command":"promote","mode":"hot","generation":5,"connections":4}',
    ]);
    expect(await host.state()).toMatchObject({ owner: 'n1' });
    expect(await host.run('promote')).toMatchObject({ code: 0 });
    expect(await host.run('monitor')).toMatchObject({ code: 8 });
  });

  test('gets no replica before the promote', async () => {
    const host = await handedOver();
    await awaitResume(host);
    await host.setEngineScript({
      status: { role: 'primary', state: 'syncing', generation: 3, peer: CONNECTED },
    });
    await eventually('the new state', async () =>
      ((await host.attribute('kemari-vm1')) ?? '').startsWith('syncing'),
    );
    expect(await commands(host, 'admit-replica')).toEqual([]);
    // Without a replica, this node may still cold-start the guest on its own.
    expect(await host.state()).toMatchObject({ sync: 'solo', generation: 3 });
    await host.run('promote');
    await host.awaitState('protected', 3);
    await eventually('a replica', async () => (await commands(host, 'admit-replica')).length > 0);
  });

  test('keeps its pending promotion across a supervisor restart', async () => {
    const host = await handedOver();
    await awaitResume(host);
    const { supervisor } = await host.record();
    if (supervisor) await killAndWait([supervisor]);
    expect(await host.run('monitor', unpromoted)).toMatchObject({ code: 0 });
    expect(await host.run('monitor', unpromoted)).toMatchObject({ code: 0 });
    expect(await host.run('promote')).toMatchObject({ code: 0 });
    const again = (await host.record()).supervisor;
    if (again) await killAndWait([again]);
    expect(await host.run('monitor')).toMatchObject({ code: 8 });
  });

  test('that powers itself off before the promote is not running', async () => {
    const host = await handedOver();
    await awaitResume(host);
    await host.setEngineScript({ status: { role: 'primary', state: 'ended', generation: 3 } });
    await host.awaitState('clean', 3);
    expect(await host.run('monitor', unpromoted)).toMatchObject({ code: 7 });
  });

  test('replaces the constraint of the former primary', async () => {
    const host = await handedOver();
    await awaitResume(host);
    const constraint = formatConstraint('vm1', 'vm1-clone', { owner: 'n2', generation: 2, engine_id: OTHER });
    await host.setCib('protected', (cib) => cib.replace('</constraints>', `${constraint}</constraints>`));
    await host.run('promote');
    await eventually('the new claim', async () =>
      (await host.clusterCalls())
        .filter((call) => call.startsWith('claim'))
        .join()
        .includes('claim removed,claim placed'),
    );
  });

  test('waits for the promote if the engine refuses the early resume', async () => {
    const refusal = {
      code: 'peer-is-primary',
      message: 'promotion cancelled: a primary of vm1 has connected since the request',
    };
    const host = await handedOver({ refuse: { promote: refusal } });
    await eventually('a resume attempt', async () => (await commands(host, 'promote')).length === 1);
    await host.awaitState('protected', 2);
    await host.awaitScore('2000');
    await host.setEngineScript({ status: { ...replica, state: 'handed-over' } });
    expect(await host.run('promote')).toMatchObject({ code: 0 });
    expect(await host.run('monitor')).toMatchObject({ code: 8 });
  });
});
