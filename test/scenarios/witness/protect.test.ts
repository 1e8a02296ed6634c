// The parameter `protect` with an armed pair and a spare node.
import { beforeAll, expect, test } from 'vitest';
import { cutUplink, restoreUplink } from '../../lab/guest-network.js';
import { setUpWitnesses, witnessParameter } from '../../lab/kemari/witness.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const POLL = { timeout: 60_000, interval: 500 };

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
  await setUpWitnesses(guest.lab);
  await guest.create({}, { witness: witnessParameter(guest.lab), max_delay: '5s' });
});
useProtectedGuest(() => guest);

const run = (...command: string[]) => guest.lab.node('n1').run(command);
const setProtect = (value: boolean) => run('pcs', 'resource', 'update', RESOURCE, `protect=${value}`);
const turnedOff = () => expect.poll(() => run('kemari', 'status'), POLL).toContain('(turned off)');

test('a primary that loses the network gets a replica, and the guest moves', async () => {
  const { primary } = await guest.armed();
  const traffic = await startTraffic(guest);
  await setProtect(false);
  await turnedOff();
  await cutUplink(guest.lab, primary);
  await expect.poll(() => guest.primary().catch(() => primary), POLL).not.toBe(primary);
  await restoreUplink(guest.lab, primary);
  await turnedOff();
  await traffic.answered(50);
  await setProtect(true);
});

test('no spare node gets a replica, and the pair arms again and survives a failover', async () => {
  const { primary } = await guest.armed();
  const traffic = await startTraffic(guest);
  await setProtect(false);
  await turnedOff();
  await traffic.answered(200);
  for (const node of guest.lab.nodes)
    expect(await guest.engine(node)).toMatchObject({ state: node === primary ? 'solo' : 'empty' });
  await setProtect(true);
  const { secondary } = await guest.armed();
  await guest.lab.power.crash(primary);
  await guest.promotedOn(secondary);
  await traffic.answered(50);
  expect(await guest.coldBoots()).toBe(1);
});
