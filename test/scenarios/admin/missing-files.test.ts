// Files disappear under a running guest. The check must tell whether the guest would boot again. The tests share one cluster.
import { beforeAll, expect, test } from 'vitest';
import { domainPath } from '../../lab/kemari/domain.js';
import { SYNC_KEY } from '../../lab/kemari/install.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { guestLabel, isoOf, startWithDrives } from '../drive-steps.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { RESOURCE, type ProtectedGuest } from '../protected-guest.js';
import { WAIT, shell } from './boot-steps.js';
import { awaitCheck, restartSite } from './site-steps.js';

const ISO = isoOf('FIRST');
const STATE = `/var/lib/kemari/${RESOURCE}`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await startWithDrives();
});
useProtectedGuest(() => guest);

const hide = (node: string, file: string) => shell(guest, node, `mv ${file} ${file}.away`);
const restore = (node: string, file: string) => shell(guest, node, `mv ${file}.away ${file}`);
const passes = (output = /vm1: protected/) => awaitCheck(guest, guest.lab.nodes, 0, output);
const fails = (output: RegExp) => awaitCheck(guest, guest.lab.nodes, 1, output);
const awaitLabel = (label: string) =>
  waitFor(`the guest to see "${label}"`, async () => (await guestLabel(guest)) === label, WAIT);

async function restartAndBoot(): Promise<void> {
  const boots = await guest.coldBoots();
  await restartSite(guest);
  await waitFor('the cold boot', async () => (await guest.coldBoots()) > boots, WAIT);
  await guest.protected();
}

test('the guest keeps running and gets a replica although the restarted secondary lacks the ISO image', async () => {
  const secondary = await guest.secondary();
  await awaitLabel('FIRST');
  await startTraffic(guest);
  await hide(secondary, ISO);
  await shell(guest, secondary, `pcs node standby ${secondary} --wait; pcs node unstandby ${secondary}`);
  await passes(new RegExp(`hdc is empty, because ${ISO} is missing on ${secondary}`));
  await awaitLabel('');
  await restore(secondary, ISO);
  expect(await guest.coldBoots()).toBe(1);
});

test('the next boot uses a restored ISO image, and a move survives its deletion', async () => {
  await restartAndBoot();
  await awaitLabel('FIRST');
  await startTraffic(guest);
  const secondary = await guest.secondary();
  for (const node of guest.lab.nodes) await hide(node, ISO);
  await passes(/is missing on n1 and n2; hdc becomes empty/);
  await guest.lab.node(secondary).run(moveCommand(RESOURCE, secondary), WAIT);
  await passes(new RegExp(`${secondary} +primary, protected`));
  expect(await shell(guest, secondary, 'pcs resource failcount show')).not.toContain(RESOURCE);
  expect(await guest.coldBoots()).toBe(2);
});

test('the guest boots without the ISO image and after the loss of state.json', async () => {
  for (const node of guest.lab.nodes) await shell(guest, node, `rm ${STATE}/state.json`);
  for (const node of guest.lab.nodes)
    await waitFor('state.json', () => shell(guest, node, `cat ${STATE}/state.json`), WAIT);
  await passes();
  await restartAndBoot();
  await passes(new RegExp(`hdc is empty, because ${ISO} is missing on n1 and n2`));
  await awaitLabel('');
});

test('the remedy for a lost dirty bitmap ends its hazard', async () => {
  const primary = await guest.primary();
  await startTraffic(guest);
  await shell(guest, primary, `rm ${STATE}/vda.marks`);
  const output = await fails(new RegExp(`HAZARD +the dirty bitmap ${STATE}/vda.marks on ${primary}`));
  await shell(guest, primary, new RegExp(`run on ${primary}: (.*)`).exec(output)?.[1] ?? 'false');
  await passes();
});

test('a missing key and a missing domain XML are hazards on both nodes, and do not prevent a failover', async () => {
  const primary = await guest.primary();
  const secondary = await guest.secondary();
  const traffic = await startTraffic(guest);
  await hide(primary, SYNC_KEY);
  await hide(secondary, domainPath(RESOURCE));
  await fails(new RegExp(`HAZARD +vm1 could not start on ${primary} again: .*sync key`));
  await fails(new RegExp(`HAZARD +vm1 could not start on ${secondary} again: .*vm1.xml does not exist`));
  await restore(primary, SYNC_KEY);
  await guest.lab.power.crash(primary);
  await guest.promotedOn(secondary, WAIT.timeout_ms);
  await traffic.answered(50);
  await restore(secondary, domainPath(RESOURCE));
  await waitFor(`power on ${primary}`, () => guest.lab.power.isOn(primary), WAIT);
  await passes();
});
