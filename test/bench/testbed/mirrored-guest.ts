// An unprotected comparison guest. QEMU mirrors its disk synchronously to an NBD server on the other host.
import { join } from 'node:path';
import { waitFor } from '../../lab/wait-for.js';
import { copySystem } from './disks.js';
import { addressOf, macOf, type Machine } from './machine.js';
import { guestIsUp } from './pair.js';
import { PlainGuest } from './plain-guest.js';
import { qmp, qmpOption } from './qmp.js';
import type { Testbed } from './testbed.js';

const SERVER_ADDRESS = '10.77.2.2';
const MIRROR_TIMEOUT_MS = 120_000;

const portOf = ({ number }: Machine): number => 10_811 + number;
const socketOf = ({ run }: Testbed, { name }: Machine): string => join(run, `m${name}.qmp`);

/** `like`: process id of the protected guest's QEMU. */
export async function startMirrored(testbed: Testbed, machine: Machine, like: number): Promise<PlainGuest> {
  const name = `m${machine.name}`;
  const [disk, copy] = [join(testbed.run, `${name}.img`), join(testbed.run, `${name}.copy`)];
  await copySystem(disk, machine.data_image);
  await copySystem(copy, machine.data_image);
  await testbed
    .host('n2')
    .start([
      'qemu-storage-daemon',
      ...['--blockdev', `driver=file,node-name=copy,filename=${copy},cache.direct=on,aio=native`],
      ...['--nbd-server', `addr.type=inet,addr.host=${SERVER_ADDRESS},addr.port=${portOf(machine)}`],
      ...['--export', 'type=nbd,id=copy,node-name=copy,name=copy,writable=on'],
    ]);
  const number = machine.number + 4;
  const guest = await PlainGuest.start(testbed, {
    ...{ name, host: 'n1', like, disk, mac: macOf(number), address: addressOf(number) },
    adapt: (command) => [...command, ...qmpOption(socketOf(testbed, machine))],
  });
  await guestIsUp(testbed, guest.address);
  await startMirror(testbed, machine);
  return guest;
}

/** Starts the mirror job of a guest that has booted, and waits until the copy is complete. */
export async function startMirror(testbed: Testbed, machine: Machine): Promise<void> {
  const socket = socketOf(testbed, machine);
  const server = { type: 'inet', host: SERVER_ADDRESS, port: String(portOf(machine)) };
  await qmp(socket, 'blockdev-add', { driver: 'nbd', 'node-name': 'mirror', server, export: 'copy' });
  const job = { device: 'disk0', target: 'mirror', sync: 'full', 'copy-mode': 'write-blocking' };
  await qmp(socket, 'blockdev-mirror', { 'job-id': 'mirror', ...job });
  await waitFor(
    'the mirror of the disk',
    async () => JSON.stringify(await qmp(socket, 'query-block-jobs')).includes('"ready":true'),
    { timeout_ms: MIRROR_TIMEOUT_MS },
  );
}
