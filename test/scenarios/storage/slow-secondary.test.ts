// A secondary whose disk is much slower than the primary's. Each host accesses its copy through a local nbdkit.
import { beforeAll, expect, test } from 'vitest';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { passes, reported } from '../faults/sick.js';
import { useProtectedGuest } from '../hooks.js';
import { DATABASES, ProtectedGuest } from '../protected-guest.js';

const PORT = 10_809;
/** The export reports no holes and runs a shell for each request. The first boot and the initial sync read all of it. */
const DISK_SIZE = '64M';
/** Writes take 400 ms while this file exists. */
const SLOW = '/run/slow';

let guest: ProtectedGuest;

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const image = DATABASES.replicated;
  const plugin = [
    ...['eval', `get_size=stat -c %s ${image}`, 'can_write=true', 'can_flush=true', 'flush=true'],
    `pread=dd if=${image} skip=$4 count=$3 iflag=count_bytes,skip_bytes bs=1M status=none`,
    `pwrite=[ ! -e ${SLOW} ] || sleep 0.4; dd of=${image} seek=$4 oflag=seek_bytes conv=notrunc bs=1M status=none`,
  ];
  for (const node of guest.lab.nodes) {
    await guest.lab.node(node).run(['truncate', '-s', DISK_SIZE, image]);
    await guest.lab.node(node).run(['nbdkit', '--ipaddr', '127.0.0.1', '--port', `${PORT}`, ...plugin]);
  }
  await guest.create({ disk: { source: PORT } }, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

test('a slow disk of the secondary is reported', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  const verifier = await WriteVerifier.open(guest.lab);
  await guest.lab.node(secondary).run(['touch', SLOW]);
  expect(await reported(guest, primary)).toMatchObject({
    ...{ exit_code: 1, state: 'protected' },
    hazards: [{ cause: { code: 'secondary-disk', node: secondary } }],
  });
  await guest.lab.node(secondary).run(['rm', SLOW]);
  await passes(guest, primary);
  await verifier.close();
});
