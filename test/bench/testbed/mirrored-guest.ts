// An unprotected comparison guest. QEMU mirrors its disk synchronously to an NBD server on the other host.
import { createConnection } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { waitFor } from '../../lab/wait-for.js';
import { copySystem } from './disks.js';
import { addressOf, macOf, type Machine } from './machine.js';
import { guestIsUp } from './pair.js';
import { PlainGuest } from './plain-guest.js';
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
    more: ['-qmp', `unix:${socket},server=on,wait=off`],
  });
  await guestIsUp(testbed, guest.address);
  const server = { type: 'inet', host: SERVER.address, port: String(SERVER.port) };
  await command(socket, 'blockdev-add', { driver: 'nbd', 'node-name': 'mirror', server, export: 'copy' });
  const job = { device: 'disk0', target: 'mirror', sync: 'full', 'copy-mode': 'write-blocking' };
  await command(socket, 'blockdev-mirror', { 'job-id': 'mirror', ...job });
  await waitFor(
    'the mirror of the disk',
    async () => JSON.stringify(await command(socket, 'query-block-jobs')).includes('"ready":true'),
    { timeout_ms: MIRROR_TIMEOUT_MS },
  );
  return guest;
}

/** Runs one QMP command on a new connection. */
async function command(socket: string, execute: string, args?: object): Promise<unknown> {
  const connection = createConnection(socket);
  const commands = [{ execute: 'qmp_capabilities' }, { execute, arguments: args, id: 1 }];
  connection.write(commands.map((one) => `${JSON.stringify(one)}\n`).join(''));
  try {
    for await (const line of createInterface({ input: connection })) {
      const answer = JSON.parse(line) as { id?: number; return?: unknown; error?: { desc: string } };
      if (answer.error) throw new Error(`${execute}: ${answer.error.desc}`);
      if (answer.id === 1) return answer.return;
    }
    throw new Error(`${execute}: QEMU closed the QMP connection`);
  } finally {
    connection.destroy();
  }
}
