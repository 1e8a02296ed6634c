// A pair with a witness on the quorum device's host. The fence device is slow, so the order of events shows who waited.
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { EARLY_PROPERTIES } from '../../../src/pacemaker/early-promotion.js';
import { cutUplink, restoreUplink } from '../../lab/guest-network.js';
import { resourceStatus } from '../../lab/kemari/status.js';
import { setUpWitnesses, witnessParameter, type Witness } from '../../lab/kemari/witness.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

let guest: ProtectedGuest;
let witness: Witness;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ qdevice: true, qdevice_timeout_ms: 1250, fence_duration_s: 10 });
  [witness] = (await setUpWitnesses(guest.lab)) as [Witness];
  const properties = Object.entries(EARLY_PROPERTIES).map((pair) => pair.join('='));
  await guest.lab.node('n1').run(['pcs', 'property', 'set', '--force', ...properties]);
  await guest.create({}, { witness: witnessParameter(guest.lab) }, { requires: 'quorum' });
});
useProtectedGuest(() => guest);

const count = async (text: string) => (await guest.supervisorLogs()).split(text).length - 1;
const witnessOn = async (node: string) => (await resourceStatus(guest.lab, node, RESOURCE)).witness;
const fencings = async () =>
  (await guest.lab.events()).filter(({ event }) => event === 'reboot-begin').length;
/** Both nodes have the peer's consent, so neither needs the witness. */
const released = (...nodes: string[]) =>
  waitFor(
    'the nodes to release their ticket',
    async () => (await Promise.all(nodes.map(witnessOn))).every((one) => !one?.host),
    { timeout_ms: 30_000 },
  );

test('the primary continues with the grant when the secondary loses power', async () => {
  const { primary, secondary } = await guest.armed();
  const [traffic, before] = [await startTraffic(guest), await count('"proof":"witness"')];
  const fenced = await fencings();
  await guest.lab.power.crash(secondary);
  await guest.state(primary, ['solo']);
  await traffic.answered(100);
  expect(await count('"proof":"witness"')).toBe(before + 1);
  expect(await fencings()).toBe(fenced);
  expect((await guest.armed()).primary).toBe(primary);
});

test('the replica is promoted during the fencing, and its node never acknowledges the old primary again', async () => {
  const { primary, secondary } = await guest.armed();
  const [traffic, { generation }] = [await startTraffic(guest), await guest.engine(primary)];
  const fenced = await fencings();
  await guest.lab.power.crash(primary);
  await guest.state(secondary, ['solo']);
  await traffic.answered(100);
  expect(await fencings()).toBe(fenced);
  const state = await guest.lab.node(secondary).run(['cat', `/var/lib/kemari/${RESOURCE}/state.json`]);
  expect(JSON.parse(state)).toMatchObject({ generation: generation + 1, outdated_through: generation });
  expect((await guest.armed()).primary).toBe(secondary);
  expect(await count('failed to announce')).toBe(0);
});

test('a secondary that was only cut off for a moment discards its replica', async () => {
  const { primary, secondary } = await guest.armed();
  const traffic = await startTraffic(guest);
  await Promise.all((['sync', 'quorum'] as const).map((network) => guest.lab.power.cut(secondary, network)));
  await guest.state(primary, ['solo']);
  await guest.lab.power.uncut(secondary, 'quorum');
  await guest.state(secondary, ['empty']);
  await guest.lab.power.uncut(secondary, 'sync');
  await traffic.answered(100);
  expect((await guest.armed()).primary).toBe(primary);
});

test('the primary continues with the grant when the sync link fails, and then sends only the changed pages', async () => {
  const { primary, secondary } = await guest.armed();
  const [traffic, before, fenced] = [
    await startTraffic(guest),
    await count('"proof":"link"'),
    await fencings(),
  ];
  await guest.lab.power.cut(secondary, 'sync');
  await guest.state(primary, ['solo']);
  await traffic.answered(100);
  expect(await count('"proof":"link"')).toBe(before + 1);
  await guest.state(secondary, ['empty']);
  await guest.lab.power.uncut(secondary, 'sync');
  expect((await guest.armed()).primary).toBe(primary);
  expect(await fencings()).toBe(fenced);
  const log = await guest.lab.node(primary).run(['cat', `/var/log/kemari/${RESOURCE}.engine.log`]);
  expect(log.match(/"has_base":\w+/g)?.at(-1)).toBe('"has_base":true');
});

test('a restart of the witness or of a supervisor does not disturb the guest', async () => {
  const { primary, secondary } = await guest.armed();
  const [{ generation }, before] = [await guest.engine(primary), await count('armed with the witness')];
  await witness.kill();
  await witness.start();
  await waitFor('a new ticket', async () => (await count('armed with the witness')) >= before + 2, {
    timeout_ms: 30_000,
  });
  for (const node of [primary, secondary]) {
    const { stdout } = await guest.lab.exec(node, ['cat', `/run/kemari/${RESOURCE}/processes.json`]);
    const { supervisor } = JSON.parse(stdout) as { supervisor: { pid: number } };
    await guest.lab.node(node).run(['kill', '-KILL', String(supervisor.pid)]);
    await guest.armed();
  }
  expect((await guest.engine(primary)).generation).toBe(generation);
});

test('without the witness, the pair says why and falls back to fencing', async () => {
  const { primary, secondary } = await guest.armed();
  const [traffic, before] = [await startTraffic(guest), await count('before_fencing')];
  await witness.stop();
  await released(primary, secondary);
  await expect
    .poll(async () => (await witnessOn(secondary))?.reason, { timeout: 20_000 })
    .toMatch(/restart kemari-witness/);
  await guest.lab.power.crash(primary);
  await guest.promotedOn(secondary);
  await traffic.answered(100);
  expect(await count('before_fencing')).toBe(before);
  await witness.start();
});

/** Cuts the power of the primary while the witness restarts, and waits until the fenced node blocks the promotion. */
async function loseWitnessAnd(primary: string): Promise<void> {
  const advice = `see kemari disarm ${RESOURCE}`;
  const before = await count(advice);
  await Promise.all([guest.lab.power.crash(primary), witness.kill()]);
  await witness.start();
  await waitFor('the advice', async () => (await count(advice)) > before, { timeout_ms: 60_000 });
}

test('if the witness restarts while the primary dies, the survivor continues when that node rejoins', async () => {
  const { primary, secondary } = await guest.armed();
  const traffic = await startTraffic(guest);
  await loseWitnessAnd(primary);
  expect((await guest.engine(secondary)).state).toBe('in-sync');
  await traffic.answered(100);
  expect((await guest.armed()).primary).toBe(secondary);
});

test('if that node does not return, the survivor continues after kemari disarm', async () => {
  const { primary, secondary } = await guest.armed();
  const traffic = await startTraffic(guest);
  const refused = await guest.lab.exec(secondary, ['kemari', 'disarm', RESOURCE]);
  expect([refused.exit_code, refused.stderr]).toEqual([
    1,
    expect.stringContaining(`${primary} is connected`),
  ]);
  await loseWitnessAnd(primary);
  await guest.lab.power.off(primary);
  await sleep(5000);
  expect((await guest.engine(secondary)).state).toBe('in-sync');
  await guest.lab.node(secondary).run(['kemari', 'disarm', RESOURCE]);
  await traffic.answered(100);
  expect(await guest.lab.power.isOn(primary)).toBe(false);
  await guest.lab.power.on(primary);
});

test('an armed pair switches over when the uplink fails, and can still fail over to that node', async () => {
  const { primary, secondary } = await guest.armed();
  const traffic = await startTraffic(guest);
  await cutUplink(guest.lab, primary);
  await guest.promotedOn(secondary);
  await traffic.answered(100);
  expect((await guest.armed()).primary).toBe(secondary);
  await guest.lab.power.crash(secondary);
  await guest.promotedOn(primary);
  await restoreUplink(guest.lab, primary);
  await traffic.answered(100);
});

test('removing and setting the parameter does not disturb the guest', async () => {
  const { primary, secondary } = await guest.armed();
  const { generation } = await guest.engine(primary);
  const update = (value: string) =>
    guest.lab.node(primary).run(['pcs', 'resource', 'update', RESOURCE, `witness=${value}`]);
  await update('');
  await expect
    .poll(() => Promise.all([primary, secondary].map(witnessOn)), { timeout: 30_000 })
    .toEqual([undefined, undefined]);
  await update('10.77.1.254');
  await expect
    .poll(async () => (await witnessOn(primary))?.reason, { timeout: 30_000 })
    .toMatch(/not a known host with a vote: set witness="10.77.5.254"/);
  await update(witnessParameter(guest.lab));
  expect((await guest.armed()).primary).toBe(primary);
  expect((await guest.engine(primary)).generation).toBe(generation);
});
