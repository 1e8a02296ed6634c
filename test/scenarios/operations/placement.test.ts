// Settings that take nodes away from a guest.
import { readFileSync } from 'node:fs';
import { beforeAll, expect, test } from 'vitest';
import { waitFor } from '../../lab/wait-for.js';
import { WAIT, shell } from '../admin/boot-steps.js';
import { awaitCheck, followNextStep } from '../admin/check-steps.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';

const PAGE = readFileSync(new URL('../../../docs/networking.md', import.meta.url), 'utf8');
const [, RECIPE = ''] = /^### Connectivity rules\n.*?^```sh\n(.*?)^```/ms.exec(PAGE) ?? [];
/** The manual's gateway. Each node has this address on its loopback interface while it can reach the gateway. */
const GATEWAY = '192.0.2.1';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await guest.create();
});
useProtectedGuest(() => guest);

const run = (line: string, node = 'n1') => shell(guest, node, line);

async function awaitPingd(node: string, value: string): Promise<void> {
  const query = `crm_attribute -N ${node} -l reboot -n pingd --query --quiet`;
  await waitFor(`pingd=${value} on ${node}`, async () => (await run(query)).trim() === value, WAIT);
}

test('the usual ping rule is a hazard, and status names the attribute that excludes a node', async () => {
  const secondary = await guest.secondary();
  for (const node of guest.lab.nodes) await run('attrd_updater -n pingd -U 1', node);
  for (const node of guest.lab.nodes) await awaitPingd(node, '1');
  const connection = await startTraffic(guest);
  await run('pcs constraint location vm1-clone rule score=-INFINITY pingd lt 1 or not_defined pingd');
  await awaitCheck(
    guest,
    1,
    /HAZARD +the constraint \S+ can shut the guest down when the node attribute pingd/,
  );
  expect(await run('kemari doctor || true')).toMatch(
    /BAD +\S+.*: the constraint \S+ can shut the guest down/,
  );

  await run('attrd_updater -n pingd -U 0', secondary);
  await followNextStep(guest, await awaitCheck(guest, 1, new RegExp(`from ${secondary}, where pingd is 0`)));
  await awaitCheck(guest, 0, /vm1: protected/);
  await connection.answered(20);
});

test("the manual's connectivity rule moves the guest, and keeps it when no node reaches the gateway", async () => {
  const first = await guest.primary();
  const second = guest.other(first);
  for (const node of guest.lab.nodes)
    await run(
      `ip route add unreachable ${GATEWAY}; ip address add ${GATEWAY}/32 dev lo; attrd_updater -n pingd -D`,
      node,
    );
  const connection = await startTraffic(guest);
  await run(RECIPE);
  for (const node of guest.lab.nodes) await awaitPingd(node, '1');
  await guest.lab.settled(WAIT.timeout_ms);
  await awaitCheck(guest, 0, /vm1: protected/);
  // The two pings do not report at the same moment, so the guest may have moved.
  const [from, to] = (await guest.primary()) === first ? [first, second] : [second, first];

  await run(`ip address del ${GATEWAY}/32 dev lo`, from);
  await guest.promotedOn(to, WAIT.timeout_ms);
  await awaitCheck(guest, 0, /vm1: protected/);
  await run(`ip address del ${GATEWAY}/32 dev lo`, to);
  await awaitPingd(to, '0');
  await guest.lab.settled(WAIT.timeout_ms);
  await awaitCheck(guest, 0, new RegExp(`${to} +primary`));
  await connection.answered(20);
});

test('status names the migration-threshold that keeps the replica away', async () => {
  const secondary = await guest.secondary();
  await run('pcs resource defaults update migration-threshold=1');
  await guest.killEngine(secondary);
  const reached = new RegExp(`vm1 has reached migration-threshold=1 on ${secondary} \\(vm1_\\w+ failed`);
  await followNextStep(guest, await awaitCheck(guest, 1, reached));
  await guest.protected();
  expect(await guest.secondary()).toBe(secondary);
});
