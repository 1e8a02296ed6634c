// A Ceph user that may write to an RBD image, but may not blocklist the holder of its lock.
import { beforeAll, expect, test } from 'vitest';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { CEPH, createOnRbd, WAIT } from './rbd-guest.js';

let guest: ProtectedGuest;

beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
  await createOnRbd(guest);
});
useProtectedGuest(() => guest);

const setMonitorCapability = (mon: string) =>
  guest.lab
    .node('n3')
    .run([...CEPH, 'auth', 'caps', 'client.kemari', 'mon', mon, 'osd', 'profile rbd pool=rbd']);

/** Waits until `kemari status` on `node` shows the problem and its remedy. */
async function expectAdvice(node: string, problem: string): Promise<void> {
  const status = async () =>
    (await guest.lab.exec(node, ['kemari', 'status', RESOURCE])).stdout.replace(/\s+/g, ' ');
  const advice = new RegExp(`${problem}.*client.kemari the capability mon 'profile rbd'.*ceph auth caps`);
  await expect.poll(status, { timeout: 60_000, interval: 1000 }).toMatch(advice);
  expect((await guest.lab.exec(node, ['kemari', 'status', '--check'])).exit_code).not.toBe(0);
}

test('the writes of a busy guest wait after a failover until the user may blocklist', async () => {
  const [former, survivor] = [await guest.primary(), await guest.secondary()];
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await setMonitorCapability('allow r');
  await guest.lab.power.crash(former);
  await expectAdvice(survivor, "failed to break the old primary's lock");
  await setMonitorCapability('profile rbd');
  await verifier.waitForEntries(20);
  await verifier.close();
  expect(await guest.protected()).toBe(survivor);
});

test('the secondary reports the missing capability, and still takes the guest over', async () => {
  const [former, survivor] = [await guest.primary(), await guest.secondary()];
  // The primary takes the lock at its first write.
  const before = await WriteVerifier.open(guest.lab);
  await before.waitForEntries(1);
  await before.close();
  await setMonitorCapability('allow r');
  // A new instance checks the capability at once.
  await guest.killQemu(survivor);
  await expectAdvice(former, `${survivor} cannot take over`);
  expect((await guest.lab.exec(former, ['kemari', 'doctor'], WAIT)).stdout).toContain('client.kemari');

  const traffic = await startTraffic(guest);
  await guest.lab.power.crash(former);
  await expectAdvice(survivor, "failed to break the old primary's lock");
  // The last checkpoint has no writes, so the guest answers.
  await traffic.answered(20);
  await waitFor(`power on ${former}`, () => guest.lab.power.isOn(former), WAIT);
  await guest.state(former, ['empty'], WAIT.timeout_ms);
  await traffic.answered(200);
  expect((await guest.engine(survivor)).state).toBe('solo');
  await setMonitorCapability('profile rbd');
  expect(await guest.protected()).toBe(survivor);
});
