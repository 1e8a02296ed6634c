// Corosync's default timers leave several seconds between the grant and the vote of the quorum device.
import { beforeAll, expect, test } from 'vitest';
import { setUpWitnesses, witnessParameter } from '../../lab/kemari/witness.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ default_timers: true, qdevice: true });
  await setUpWitnesses(guest.lab);
  await guest.create({}, { witness: witnessParameter(guest.lab) });
});
useProtectedGuest(() => guest);

test('the node with the grant wins the vote against a secondary that returns with the lower node id', async () => {
  const { lab } = guest;
  if ((await guest.primary()) === 'n1')
    await lab.node('n1').run(['pcs', 'resource', 'move', `${RESOURCE}-clone`, 'n2', '--promoted']);
  expect(await guest.armed()).toMatchObject({ primary: 'n2', secondary: 'n1' });
  const traffic = await startTraffic(guest);
  const links = ['ring', 'ring1', 'sync'] as const;
  await Promise.all([...links, 'quorum' as const].map((network) => lab.power.cut('n1', network)));
  await guest.state('n2', ['solo']);
  await lab.power.uncut('n1', 'quorum');
  const fenced = await waitFor(
    'the fencing',
    async () => (await lab.events()).find(({ event }) => event === 'off'),
    { timeout_ms: 60_000 },
  );
  expect(fenced.node).toBe('n1');
  await traffic.answered(100);
  await Promise.all(links.map((network) => lab.power.uncut('n1', network)));
  expect((await guest.armed()).primary).toBe('n2');
  const settings = () => lab.node('n2').run(['corosync-cmapctl', 'quorum.device.']);
  await expect.poll(settings, { timeout: 90_000, interval: 1000 }).not.toContain('heuristics');
});

test("a pair does not arm while the site's own heuristics would decide a tie", async () => {
  const { lab } = guest;
  const key = 'quorum.device.heuristics.exec_site';
  const onAll = (...args: string[]) =>
    Promise.all(lab.nodes.map((node) => lab.node(node).run(['corosync-cmapctl', ...args])));
  await onAll('-s', key, 'str', '/bin/true');
  const status = async () => (await lab.exec('n1', ['kemari', 'status'])).stdout;
  await expect
    .poll(status, { timeout: 90_000, interval: 1000 })
    .toContain('pcs quorum device heuristics remove');
  await onAll('-d', key);
  await guest.armed();
});
