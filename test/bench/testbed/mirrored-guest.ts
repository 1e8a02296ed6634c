// An unprotected comparison guest. QEMU mirrors its disk synchronously to an NBD server on the other host.
import { join } from 'node:path';
import { waitFor } from '../../lab/wait-for.js';
import { copySystem } from './disks.js';
import { addressOf, macOf, type Machine } from './machine.js';
import { guestIsUp } from './pair.js';
import { PlainGuest } from './plain-guest.js';
import { qmp, qmpOption } from './qmp.js';
import type { Testbed } from './testbed.js';

const SERVER = { address: '10.77.2.2', port: 10_811 };
const MIRROR_TIMEOUT_MS = 120_000;

/** `like`: process id of the protected guest's QEMU. */
export async function startMirrored(testbed: Testbed, machine: Machine, like: number): Promise<PlainGuest> {
  const name = `m${machine.name}`;
  const [disk, copy, socket] = ['img', 'copy', 'qmp'].map((kind) => join(testbed.run, `${name}.${kind}`)) as [
    string,
    string,
    string,
  ];
  await copySystem(disk);
  await copySystem(copy);
  await testbed
    .host('n2')
    .start([
      'qemu-storage-daemon',
      ...['--blockdev', `driver=file,node-name=copy,filename=${copy},cache.direct=on,aio=native`],
      ...['--nbd-server', `addr.type=inet,addr.host=${SERVER.address},addr.port=${SERVER.port}`],
      ...['--export', 'type=nbd,id=copy,node-name=copy,name=copy,writable=on'],
    ]);
  const number = machine.number + 4;
  const guest = await PlainGuest.start(testbed, {
    ...{ name, host: 'n1', like, disk, mac: macOf(number), address: addressOf(number) },
    adapt: (command) => [...command, ...qmpOption(socket)],
  });
  await guestIsUp(testbed, guest.address);
  const server = { type: 'inet', host: SERVER.address, port: String(SERVER.port) };
  await qmp(socket, 'blockdev-add', { driver: 'nbd', 'node-name': 'mirror', server, export: 'copy' });
  const job = { device: 'disk0', target: 'mirror', sync: 'full', 'copy-mode': 'write-blocking' };
  await qmp(socket, 'blockdev-mirror', { 'job-id': 'mirror', ...job });
  await waitFor(
    'the mirror of the disk',
    async () => JSON.stringify(await qmp(socket, 'query-block-jobs')).includes('"ready":true'),
    { timeout_ms: MIRROR_TIMEOUT_MS },
  );
  return guest;
}
