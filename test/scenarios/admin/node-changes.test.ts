// Runs the procedures of docs/changes.md under one TCP connection.
import { beforeAll, expect, test } from 'vitest';
import { publishSyncAddress } from '../../lab/kemari/sync-network.js';
import { nodeAddress } from '../../lab/networks.js';
import { addNode, readdress, removeNode } from '../../lab/node-changes.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { coldBoots, linkEndpoints, pcs, settingsStatus, until } from './running-guest.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ spare_nodes: 1 });
  await guest.create();
});
useProtectedGuest(() => guest);

test('the secondary gets a new address', async () => {
  const traffic = await startTraffic(guest);
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  const address = nodeAddress('sync', 102);
  await pcs(guest, 'node', 'standby', secondary, '--wait');
  await readdress(guest.lab, secondary, 'sync', address);
  await pcs(guest, 'node', 'attribute', secondary, `kemari-sync-address=${address}`);
  await pcs(guest, 'node', 'unstandby', secondary);
  expect(await guest.protected()).toBe(primary);
  expect(await linkEndpoints(guest, primary)).toEqual([`${address}:7900`]);
  await traffic.answered(20);
  expect(await coldBoots(guest)).toBe(1);
});

test('a new node replaces the secondary, and takes over when the primary fails', async () => {
  const { lab } = guest;
  const traffic = await startTraffic(guest);
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  await addNode(lab, 'n3');
  await publishSyncAddress(lab, 'n3');
  await pcs(guest, 'resource', 'cleanup', RESOURCE, 'node=n3');
  await guest.state('n3', ['empty'], 60_000);
  expect(await guest.engine(primary)).toMatchObject({ state: 'protected', peer: { node: secondary } });

  await removeNode(lab, secondary);
  await until('the replica on n3', async () => {
    const { engine, peers } = await settingsStatus(guest, primary);
    expect(engine).toMatchObject({ state: 'protected', peer: { node: 'n3' } });
    expect(peers).toEqual(['n3']);
  });
  await guest.protected();
  await lab.power.off(primary);
  await guest.promotedOn('n3');
  await traffic.answered(20);
  expect(await coldBoots(guest)).toBe(1);
});
