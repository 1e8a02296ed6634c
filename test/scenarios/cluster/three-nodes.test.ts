// Tests three nodes with clone-max=2. The replica can move to the spare node, and a cold boot requires the state
// attribute of all nodes but one. The tests share one cluster.
import { beforeAll, expect, test } from 'vitest';
import { moveCommand } from '../../lab/kemari/resource.js';
import { ClusterActions } from '../cluster-actions.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { useProtectedGuest, startTraffic } from '../hooks.js';

const WAIT = { timeout_ms: 90_000 };

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
  await guest.create({}, {}, { 'clone-max': '2' });
});
useProtectedGuest(() => guest);

/** Returns the primary, the secondary and the spare node. */
async function roles(): Promise<{ primary: string; secondary: string; third: string }> {
  const primary = await guest.primary();
  const secondary = await guest.secondary();
  const third = guest.lab.nodes.find((node) => node !== primary && node !== secondary);
  if (third === undefined) throw new Error('there is no third node');
  return { primary, secondary, third };
}

async function allOn(): Promise<void> {
  await waitFor(
    'all nodes in the cluster',
    async () => (await guest.lab.status(await guest.primary())).nodes.every(({ online }) => online),
    WAIT,
  );
}

const runCommand = (node: string, command: readonly string[]) => guest.lab.node(node).run(command);

test('the replica moves to the spare node when the secondary enters standby', async () => {
  const { primary, secondary, third } = await roles();
  const traffic = await startTraffic(guest);
  await runCommand(primary, ['pcs', 'node', 'standby', secondary]);
  await waitFor('a replica on the third node', async () => (await guest.secondary()) === third, WAIT);
  expect(await guest.protected()).toBe(primary);
  await traffic.answered(50);
  await runCommand(primary, ['pcs', 'node', 'unstandby', secondary]);
  await allOn();
  expect(await guest.protected()).toBe(primary);
});

test('after a failover, the spare node gets the new replica', async () => {
  const { primary, secondary, third } = await roles();
  const traffic = await startTraffic(guest);
  await traffic.answered(50);
  await guest.lab.power.off(primary);
  await guest.promotedOn(secondary);
  await traffic.answered(50);
  await waitFor('a replica on the third node', async () => (await guest.secondary()) === third, WAIT);
  expect(await guest.protected()).toBe(secondary);
  await traffic.answered(50);
  if (!(await guest.lab.power.isOn(primary))) await guest.lab.power.on(primary);
  await allOn();
});

test('a primary with suspended output does not connect to the spare node', async () => {
  const { primary, secondary, third } = await roles();
  const traffic = await startTraffic(guest);
  await traffic.answered(50);
  await guest.forbidSolo(primary);
  await guest.lab.power.cut(secondary, 'sync');
  await guest.state(primary, ['frozen']);
  // Listen on the spare node to detect connection attempts.
  const { generation } = await guest.engine(primary);
  const listen = 'timeout 3 busybox nc -l -p 7900 </dev/null | wc -c; echo "${PIPESTATUS[0]}"';
  // Expect no data and the exit code of a timeout.
  expect((await runCommand(third, ['bash', '-c', listen])).split(/\s+/).slice(0, 2)).toEqual(['0', '124']);
  expect(await guest.engine(primary)).toMatchObject({ state: 'frozen', generation });
  await guest.lab.power.uncut(secondary, 'sync');
  await traffic.answered(50);
  await guest.allowSolo(primary);
  expect(await guest.protected()).toBe(primary);
});

test('the guest runs unprotected after the secondary is fenced, then gets a new replica', async () => {
  const { primary, secondary } = await roles();
  const traffic = await startTraffic(guest);
  await traffic.answered(50);
  const { generation } = await guest.engine(primary);
  await guest.lab.power.crash(secondary);
  await guest.state(primary, ['frozen', 'solo', 'syncing']);
  await waitFor(`power on ${secondary}`, () => guest.lab.power.isOn(secondary), WAIT);
  expect(await guest.protected()).toBe(primary);
  await traffic.answered(50);
  expect(await guest.engine(primary)).toMatchObject({ generation: generation + 1 });
  await allOn();
});

const CLONE = `${RESOURCE}-clone`;

test('a move to a spare instance fails without demoting the guest', async () => {
  const { primary, third } = await roles();
  await waitFor('constraint removal', async () => (await guest.claim(primary)) === undefined, WAIT);
  await runCommand(primary, ['pcs', 'resource', 'meta', CLONE, 'clone-max=3', '--wait']);
  await guest.state(third, ['empty']);
  const actions = await ClusterActions.since(guest.lab);
  const move = await guest.lab.exec(primary, moveCommand(RESOURCE, third));
  expect(move).toMatchObject({ exit_code: 1, stderr: expect.stringContaining('Unable to move') as string });
  expect(await actions.list()).toEqual([]);
  await runCommand(primary, ['pcs', 'node', 'standby', third, '--wait']);
  await runCommand(primary, ['pcs', 'resource', 'meta', CLONE, 'clone-max=2']);
  await runCommand(primary, ['pcs', 'node', 'unstandby', third, '--wait']);
});

async function disable(node: string): Promise<void> {
  await runCommand(node, ['pcs', 'resource', 'disable', CLONE]);
  await waitFor(
    `${RESOURCE} to be stopped`,
    async () => {
      const { instances } = await guest.lab.status(node);
      return !instances.some(({ resource, role }) => resource === RESOURCE && role !== 'Stopped');
    },
    WAIT,
  );
}

test('the guest boots after the resource is disabled and enabled', async () => {
  const { primary } = await roles();
  await disable(primary);
  await runCommand(primary, ['pcs', 'resource', 'enable', CLONE]);
  await guest.protected();
  await startTraffic(guest);
});

test('a cold boot waits while the state attributes of two nodes are missing', async () => {
  const { primary, secondary, third } = await roles();
  await disable(primary);
  // The guest was shut down on the former secondary.
  const others = [primary, third];
  await runCommand(primary, ['pcs', 'node', 'standby', ...others]);
  for (const node of others)
    await runCommand(primary, ['attrd_updater', '-n', `kemari-${RESOURCE}-disk`, '-N', node, '-D']);
  await runCommand(primary, ['pcs', 'resource', 'enable', CLONE]);
  await waitFor('an empty engine', async () => (await guest.engine(secondary)).state === 'empty', WAIT);
  await guest.lab.settled(60_000);
  await expect(guest.primary()).rejects.toThrow('not promoted');
  // A refresh makes the nodes publish their state again.
  for (const node of others)
    await runCommand(primary, ['crm_resource', '--refresh', '--resource', RESOURCE, '--node', node]);
  await guest.promotedOn(secondary);
  await runCommand(primary, ['pcs', 'node', 'unstandby', ...others]);
  await guest.protected();
});

test('after a full outage, a quorate cluster does not boot the guest while the last primary is off', async () => {
  const { lab } = guest;
  const { primary, secondary, third } = await roles();
  // Keep fenced nodes powered off.
  await runCommand(primary, ['pcs', 'property', 'set', 'stonith-action=off']);
  await Promise.all(lab.nodes.map((node) => lab.power.crash(node)));
  await Promise.all([secondary, third].map((node) => lab.power.on(node)));
  await waitFor(
    'two empty engines',
    async () => {
      const engines = await Promise.all([secondary, third].map((node) => guest.engine(node)));
      return engines.every(({ state }) => state === 'empty');
    },
    WAIT,
  );
  expect(await lab.status(secondary)).toMatchObject({ quorate: true });
  await lab.idle(secondary);
  await expect(guest.primary()).rejects.toThrow('not promoted');
  await runCommand(secondary, ['pcs', 'property', 'set', 'stonith-action=']);
  await lab.power.on(primary);
  await guest.protected();
  await startTraffic(guest);
});
