// Two nodes access one RBD image, each through a local qemu-nbd. Ceph runs on a third node in standby.
import { beforeAll, expect, test } from 'vitest';
import { nodeAddress } from '../lab/networks.js';
import { Ledger, LEDGER_SIZE } from '../lab/traffic/ledger.js';
import { waitFor } from '../lab/wait-for.js';
import { ProtectedGuest } from './protected-guest.js';
import { eachBeginsProtected } from './story.js';

const PATIENCE = { timeout_ms: 120_000 };
const PORT = 10_809;
const FOLDER = '/srv/ceph';
const IMAGE = 'vm1';

let guest: ProtectedGuest;
const type = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line], PATIENCE);

const serve = (node: string) =>
  type(
    node,
    `qemu-nbd --fork --persistent --cache=none --discard=unmap -f raw --bind 127.0.0.1 --port ${PORT} ` +
      `rbd:rbd/${IMAGE}:id=kemari:conf=${FOLDER}/ceph.conf`,
  );

beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
  const [first = '', second = '', third = ''] = guest.lab.nodes;
  await type(first, `pcs node standby ${third}`);
  const ceph = '/run/project/test/lab/ceph.sh';
  await type(third, `${ceph} ${FOLDER} ${nodeAddress('sync', 3)} ${IMAGE} ${LEDGER_SIZE}`);
  await Promise.all([first, second].map(serve));
  await guest.create({ disk: { source: PORT } }, { disk_mode: 'shared' });
});
eachBeginsProtected(() => guest);

test('a guest on RBD loses no writes in a failover and a switchover', async () => {
  const former = await guest.primary();
  const ledger = await Ledger.open(guest.lab);
  await ledger.grows(100);
  await guest.lab.power.crash(former);
  await ledger.grows(100);
  await waitFor(`power on ${former}`, () => guest.lab.power.isOn(former), PATIENCE);
  await serve(former);
  // The start may have failed before qemu-nbd was running.
  await type(guest.other(former), `pcs resource cleanup ${guest.resource}`);
  expect(await guest.protected()).not.toBe(former);
  await type(former, `pcs resource move ${guest.resource}-clone ${former} --promoted`);
  await guest.promotedOn(former, PATIENCE.timeout_ms);
  await ledger.grows(100);
  await ledger.close();
});
