// Two nodes access one RBD image, each through a local qemu-nbd. Ceph runs on a third node in standby.
import { beforeAll, expect, test } from 'vitest';
import { nodeAddress } from '../../lab/networks.js';
import { WriteVerifier, VERIFIER_DISK_SIZE } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';
import { useProtectedGuest } from '../hooks.js';

const WAIT = { timeout_ms: 120_000 };
const PORT = 10_809;
const FOLDER = '/srv/ceph';
const IMAGE = 'vm1';

let guest: ProtectedGuest;
const runCommand = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line], WAIT);

const serve = (node: string) =>
  runCommand(
    node,
    `qemu-nbd --fork --persistent --cache=none --discard=unmap -f raw --bind 127.0.0.1 --port ${PORT} ` +
      `rbd:rbd/${IMAGE}:id=kemari:conf=${FOLDER}/ceph.conf`,
  );

beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
  const [first = '', second = '', third = ''] = guest.lab.nodes;
  await runCommand(first, `pcs node standby ${third}`);
  const ceph = '/run/project/test/lab/ceph.sh';
  await runCommand(third, `${ceph} ${FOLDER} ${nodeAddress('sync', 3)} ${IMAGE} ${VERIFIER_DISK_SIZE}`);
  await Promise.all([first, second].map(serve));
  await guest.create({ disk: { source: PORT } }, { disk_mode: 'shared' });
});
useProtectedGuest(() => guest);

test('a guest on RBD loses no writes in a failover and a switchover', async () => {
  const former = await guest.primary();
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(100);
  await guest.lab.power.crash(former);
  await verifier.waitForEntries(100);
  await waitFor(`power on ${former}`, () => guest.lab.power.isOn(former), WAIT);
  await serve(former);
  // The start may have failed before qemu-nbd was running.
  await runCommand(guest.other(former), `pcs resource cleanup ${guest.resource}`);
  expect(await guest.protected()).not.toBe(former);
  await runCommand(former, `pcs resource move ${guest.resource}-clone ${former} --promoted`);
  await guest.promotedOn(former, WAIT.timeout_ms);
  await verifier.waitForEntries(100);
  await verifier.close();
});
