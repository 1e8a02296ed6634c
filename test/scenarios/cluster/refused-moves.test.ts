// A move to a node without a usable replica must fail without demoting the guest. The tests share one cluster.
import { beforeAll, expect, test } from 'vitest';
import { moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { ClusterActions } from '../cluster-actions.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { expectRefusedMove } from '../refused-move.js';

const WAIT = { timeout_ms: 90_000 };
const CLONE = `${RESOURCE}-clone`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await guest.create();
});
useProtectedGuest(() => guest);

const run = (node: string, ...command: readonly string[]) => guest.lab.node(node).run(command, WAIT);

test('after a standby of the secondary, a move fails, and a preference waits for the replica', async () => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  const traffic = await startTraffic(guest);
  await run(primary, 'pcs', 'node', 'standby', secondary, '--wait');
  await guest.lab.power.cut(secondary, 'sync');

  // Unlike pcs, crm_resource leaves its constraint in place. It applies as soon as the node returns.
  const actions = await ClusterActions.since(guest.lab);
  await run(primary, 'crm_resource', '--move', '--promoted', '--resource', CLONE, '--node', secondary);
  await run(primary, 'pcs', 'node', 'unstandby', secondary, '--wait');
  expect(await actions.list()).toEqual([`start ${secondary}`]);
  await run(primary, 'crm_resource', '--clear', '--resource', CLONE);
  await expectRefusedMove(guest, primary, secondary);

  await run(primary, 'crm_resource', '--move', '--promoted', '--resource', CLONE, '--node', secondary);
  await guest.lab.power.uncut(secondary, 'sync');
  await guest.promotedOn(secondary, WAIT.timeout_ms);
  await traffic.answered(50);
  await run(primary, 'crm_resource', '--clear', '--resource', CLONE);
});

test('after a failover, a move back fails until the replica is complete', async () => {
  const failed = await guest.primary();
  const survivor = guest.other(failed);
  const traffic = await startTraffic(guest);
  await guest.lab.power.off(failed);
  await guest.promotedOn(survivor, WAIT.timeout_ms);
  await guest.lab.power.cut(survivor, 'sync');
  if (!(await guest.lab.power.isOn(failed))) await guest.lab.power.on(failed);
  await expectRefusedMove(guest, survivor, failed);
  await guest.lab.power.uncut(survivor, 'sync');
  expect(await guest.protected()).toBe(survivor);
  await traffic.answered(50);
});

test('the fencing protocol works with a cibadmin that has no --node option', async () => {
  const wrapper = `#!/bin/sh
case " $* " in *" --node "*) touch /run/node-refused; echo "cibadmin: Unknown option --node" >&2; exit 64 ;; esac
exec /usr/sbin/cibadmin.real "$@"
`;
  for (const name of guest.lab.nodes) {
    const install =
      'cd /usr/sbin; cp cibadmin cibadmin.real; cat >wrapper; chmod +x wrapper; mv wrapper cibadmin';
    await guest.lab.node(name).run(['sh', '-ec', install], { input: wrapper });
  }
  const traffic = await startTraffic(guest);
  // Each node is the primary once, so one of the two rounds has a remote DC.
  for (let round = 0; round < 2; round += 1) {
    const primary = await guest.protected();
    await guest.lab.power.cut(primary, 'sync');
    await guest.state(primary, ['solo'], WAIT.timeout_ms);
    await traffic.answered(50);
    await guest.lab.power.uncut(primary, 'sync');
    await guest.protected();
    await waitFor('constraint removal', async () => (await guest.claim(primary)) === undefined, WAIT);
    await waitFor(
      'the promotion score of the replica',
      async () => /master-vm1\s*: 1000\s*$/m.test(await run(primary, 'crm_mon', '-1A')),
      WAIT,
    );
    await run(primary, ...moveCommand(RESOURCE, guest.other(primary)));
  }
  for (const name of guest.lab.nodes) await run(name, 'test', '-e', '/run/node-refused');
});
