// The list of a promotion's needs, checked against real files and qemu-img.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { copyFile, mkdtemp, rename, rm, truncate, writeFile } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { execa } from 'execa';
import * as v from 'valibot';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { NeedChecker } from '../../src/config/check-need.js';
import { repairCommand } from '../../src/config/disk-location.js';
import { engineSpec } from '../../src/config/engine-spec.js';
import type { MachineSpec } from '../../src/config/machine-spec.js';
import { promotionNeeds } from '../../src/config/promotion-needs.js';
import { markCorrupt } from '../fixtures/corrupt-image.js';

type Disk = MachineSpec['disks'][number];
const sample = v.parse(engineSpec, JSON.parse(readFileSync('test/contract/spec/engine.json', 'utf8')));

let folder: string;
let checker: NeedChecker;
beforeEach(async () => {
  folder = await mkdtemp('/tmp/kemari-needs-');
  checker = new NeedChecker();
  return () => rm(folder, { recursive: true });
});

const at = (name: string) => join(folder, name);
const local = (name: string) => ({ kind: 'local', path: at(name) }) as const;
const diskOf = (change: Partial<Disk>): Partial<MachineSpec> => ({
  disks: [
    {
      ...{ name: 'vda', source: local('vda'), format: 'raw', read_only: false, marks: null },
      ...{ serial: null, boot_order: null, assumed_shared: false, ...change },
    },
  ],
});

/** The unmet needs, as `fatal: REASON` or `warning: REASON`. */
async function unmet(change: Partial<MachineSpec>): Promise<string> {
  const needs = promotionNeeds({ ...sample.machine, disks: [], vnc: null, ...change });
  const results = await Promise.all(needs.map((need) => checker.check(need)));
  return results
    .flatMap((one) => (one ? `${one.is_fatal ? 'fatal' : 'warning'}: ${one.reason}` : []))
    .join('\n');
}

/** qemu-img fails to calibrate the key derivation if the CPU time does not advance; see src/disks/write-image.ts. */
async function qemuImg(line: string): Promise<void> {
  for (;;) {
    const { failed, stderr } = await execa('qemu-img', line.split(' '), { cwd: folder, reject: false });
    if (!failed) return;
    if (!stderr.includes('accurate CPU')) throw new Error(stderr);
  }
}

test.each<[string, Partial<Disk>]>([
  ['shared', {}],
  ['read-only', { read_only: true }],
  ['replicated', { marks: '/vda.marks' }],
])('a %s disk must exist and keep its size', async (_, change) => {
  const machine = diskOf(change);
  expect(await unmet(machine)).toMatch(
    /^fatal: guest disk vda cannot be reached on this host: .*vda is missing/,
  );
  await writeFile(at('vda'), Buffer.alloc(8192));
  expect(await unmet(machine)).toBe('');
  await truncate(at('vda'), 4096);
  expect(await unmet(machine)).toMatch(/^fatal: guest disk vda was replaced or truncated/);
});

test('a replicated disk must stay the same file until the next initial sync', async () => {
  const machine = diskOf({ marks: '/vda.marks' });
  await writeFile(at('vda'), 'data');
  expect(await unmet(machine)).toBe('');
  await copyFile(at('vda'), at('copy'));
  await rename(at('copy'), at('vda'));
  expect(await unmet(machine)).toMatch(/^fatal: guest disk vda was replaced/);
  checker.forgetFiles();
  expect(await unmet(machine)).toBe('');
});

test('every base image must exist, whether the XML or a header names it', async () => {
  await qemuImg('create -f raw base 1M');
  await qemuImg('create -f qcow2 -b base -F raw middle');
  await qemuImg('create -f qcow2 -b middle -F qcow2 vda');
  const middle = { source: local('middle'), format: 'qcow2' } as const;
  const chains = [undefined, [middle], [middle, { source: local('base'), format: 'raw' } as const]];
  const machines = chains.map((backing) => diskOf({ format: 'qcow2', backing }));
  for (const machine of machines) expect(await unmet(machine)).toBe('');
  await rm(at('base'));
  for (const machine of machines) expect(await unmet(machine)).toMatch(/^fatal: guest disk vda .*\/base\b/);
  expect(await unmet(diskOf({ format: 'qcow2', backing: [{ ...middle, ends_chain: true }] }))).toBe('');
});

test('an image that is marked corrupt can be used only for reading, until its repair', async () => {
  await qemuImg('create -f qcow2 vda 1M');
  await execa('sh', ['-c', markCorrupt(at('vda'))]);
  const machine = diskOf({ format: 'qcow2' });
  expect(await unmet(machine)).toMatch(/^fatal: guest disk vda is marked corrupt/);
  expect(await unmet(diskOf({ format: 'qcow2', read_only: true }))).toBe('');
  await execa('sh', ['-c', repairCommand({ source: local('vda'), format: 'qcow2' })]);
  expect(await unmet(machine)).toBe('');
});

test('the storage daemon must be installed for a disk that needs it', async () => {
  await qemuImg('create -f qcow2 vda 1M');
  const storage_daemon = at('daemon');
  expect(await unmet({ ...diskOf({}), storage_daemon })).toBe('');
  expect(await unmet({ ...diskOf({ format: 'qcow2' }), storage_daemon })).toMatch(
    /^fatal: .*daemon cannot be run/,
  );
});

test('the passphrase is tried again after a change of its file or of the key slots', async () => {
  await Promise.all(['old', 'new'].map((name) => writeFile(at(name), name)));
  await copyFile(at('old'), at('key'));
  await qemuImg('create -f raw base 1M');
  const secrets = '--object secret,id=old,file=old --object secret,id=new,file=new';
  const options = 'encrypt.format=luks,encrypt.key-secret=old,encrypt.iter-time=10';
  await qemuImg(`create -f qcow2 ${secrets} -o ${options} -b base -F raw vda`);
  const machine = diskOf({ format: 'qcow2', encryption: { secret: at('key') } });
  expect(await unmet(machine)).toBe('');

  const amend = (key: string, change: string) =>
    qemuImg(`amend ${secrets} --image-opts file.filename=vda,encrypt.key-secret=${key} -o ${change}`);
  await amend('old', 'encrypt.state=active,encrypt.new-secret=new,encrypt.iter-time=10');
  await amend('new', 'encrypt.state=inactive,encrypt.keyslot=0');
  expect(await unmet(machine)).toMatch(/^fatal: guest disk vda cannot be unlocked .*Invalid password/);
  await copyFile(at('new'), at('key'));
  expect(await unmet(machine)).toBe('');
  await rm(at('key'));
  expect(await unmet(machine)).toMatch(/^fatal: guest disk vda needs the secret .*key, which is missing/);
}, 120_000);

test('the server of a disk or of its base must answer', async () => {
  const server = { host: '127.0.0.1', port: 1 };
  const nbd = { kind: 'nbd', ...server, export: '' } as const;
  expect(await unmet(diskOf({ source: nbd, read_only: true }))).toMatch(/^fatal: .* nbd:\/\/127.0.0.1:1\//);
  await qemuImg('create -f qcow2 vda 1M');
  const names = { target: 'iqn.2026-01.a:b', initiator: 'iqn.2026-01.a:c' };
  const source = { kind: 'iscsi', portal: server, lun: 1, ...names } as const;
  expect(await unmet(diskOf({ format: 'qcow2', backing: [{ source, format: 'raw' }] }))).toMatch(
    /^fatal: .* iscsi:\/\/127.0.0.1:1\/iqn.2026-01.a:b\/1/,
  );
});

test('the server of a shared disk must let this host write', async () => {
  await writeFile(at('vda'), Buffer.alloc(8192));
  const unused = createServer().listen(0, '127.0.0.1');
  await once(unused, 'listening');
  const { port } = unused.address() as AddressInfo;
  await once(unused.close(), 'close');
  const options = [
    ...['--daemonize', '--pidfile', at('pid'), '--blockdev', `file,node-name=vda,filename=${at('vda')}`],
    ...['--nbd-server', `addr.type=inet,addr.host=127.0.0.1,addr.port=${port}`],
    ...['on', 'off'].flatMap((it) => ['--export', `nbd,id=${it},name=${it},node-name=vda,writable=${it}`]),
  ];
  await execa('qemu-storage-daemon', options, { stdio: 'ignore' });
  const pid = Number(readFileSync(at('pid'), 'utf8'));
  onTestFinished(() => void process.kill(pid));
  const check = (writable: string, read_only = false) =>
    unmet(diskOf({ source: { kind: 'nbd', host: '127.0.0.1', port, export: writable }, read_only }));
  expect([await check('on'), await check('off', true)]).toEqual(['', '']);
  expect(await check('off')).toMatch(
    /^fatal: guest disk vda cannot be opened for writing \([\w :-]+\): give this host/,
  );
});

test('the device of a writable disk must not be write-protected', async (context) => {
  await writeFile(at('vda'), Buffer.alloc(8192));
  const args = ['--find', '--show', '--read-only', at('vda')];
  const { failed, stdout: path } = await execa('losetup', args, { reject: false });
  context.skip(failed, 'no loop device is available');
  onTestFinished(async () => {
    await execa('losetup', ['--detach', path]);
  });
  const source = { kind: 'local', path } as const;
  expect(await unmet(diskOf({ source, read_only: true }))).toBe('');
  expect(await unmet(diskOf({ source }))).toMatch(/^fatal: guest disk vda is read-only on this host/);
});

test('a lost CD-ROM image is fatal unless QEMU can still read it', async () => {
  const drive = (medium: string) => ({ cdroms: [{ bus: 'ide', medium, properties: {} } as const] });
  expect(await unmet(drive(at('a.iso')))).toMatch(/^warning: the CD-ROM image .*a.iso cannot be read/);
  expect(await unmet(drive('/dev/kemari-none'))).toMatch(/^fatal: the CD-ROM image/);
  await writeFile(at('a.iso'), 'data');
  expect(await unmet(drive(at('a.iso')))).toBe('');
});

test('the display and the guest agent socket cause warnings', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  expect(await unmet({ vnc: { address: '127.0.0.1', port: null } })).toBe('');
  expect(await unmet({ vnc: { address: '127.0.0.1', port } })).toMatch(`warning: the display cannot listen`);
  const agent = (socket: string) => ({ guest_agent: { socket, properties: {} } });
  expect(await unmet(agent(at('agent.sock')))).toBe('');
  expect(await unmet(agent(at('none/agent.sock')))).toMatch(/^warning: the guest agent socket/);
});
