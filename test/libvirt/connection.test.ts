import { PassThrough, Readable } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { serveClient } from '../../src/libvirt/connection.js';
import { libvirtLimits } from '../../src/libvirt/limits.js';
import { Output } from '../../src/libvirt/output.js';
import { refusedProcedures } from '../../src/libvirt/procedures/refused.js';
import { procedures } from '../../src/libvirt/procedures/table.js';
import * as xdr from '../../src/libvirt/wire/encode.js';
import { encodePacket, PROGRAM, readPackets, STATUS, TYPE } from '../../src/libvirt/wire/packet.js';
import {
  callPacket,
  connect,
  DOMAIN,
  domainWith,
  errorOf,
  mockHypervisor,
  openRequest,
  REFERENCE,
  VM,
} from './fixture.js';
import { CHANGING, READING } from './requests.js';

const [NOT_SUPPORTED, DENIED, MALFORMED] = [3, 29, 39];

async function open(isReadOnly = false, overrides = {}) {
  const { hypervisor, changes } = mockHypervisor(overrides);
  const client = connect(hypervisor);
  expect(errorOf(await client.call(1, openRequest(isReadOnly)))).toBeUndefined();
  return { ...client, changes };
}

test('no two procedures have the same number', () => {
  expect(new Set(procedures.map(({ program, number }) => `${program}:${number}`)).size).toBe(
    procedures.length,
  );
});

test('a user other than root can neither open the connection nor call without opening it', async () => {
  const { hypervisor, changes } = mockHypervisor();
  const { call } = connect(hypervisor, false);
  expect(errorOf(await call(1, openRequest(false)))?.message).toContain('needs root');
  for (const request of [...READING, ...CHANGING].filter(([number]) => number !== 60))
    expect(errorOf(await call(...request))?.number).toBe(DENIED);
  expect(changes).toEqual([]);
});

test.each([
  ['0::/system.slice/libvirt-guests.service\n', DENIED],
  ['1:name=systemd:/system.slice/libvirt-guests.service\n0::/\n', DENIED],
  ['0::/user.slice/user-0.slice/session-1.scope\n', undefined],
])('a shutdown from the control group %j gives the error %s', async (cgroup, error) => {
  const { hypervisor, changes } = mockHypervisor();
  const { call } = connect(hypervisor, true, cgroup);
  expect(errorOf(await call(1, openRequest(false)))?.number).toBe(error);
  expect(errorOf(await call(33, REFERENCE))?.number).toBe(error);
  expect(changes).toEqual(error ? [] : ['shutDown']);
});

test('a read-only connection reads everything, changes nothing, and cannot be opened again', async () => {
  const { call, changes, input } = await open(true);
  expect(errorOf(await call(1, openRequest(false)))?.number).toBe(DENIED);
  for (const request of READING)
    expect([request[0], errorOf(await call(...request))]).toEqual([request[0], undefined]);
  for (const request of CHANGING) expect(errorOf(await call(...request))?.number).toBe(DENIED);
  expect(changes).toEqual([]);
  expect(CHANGING).toHaveLength(
    procedures.filter(({ access }) => ['guest', 'change'].includes(access)).length,
  );
  input.end();
});

test('unknown and refused procedures are not supported, and change nothing', async () => {
  const { call, changes } = await open();
  const refused = Object.values(refusedProcedures).filter(({ number }) => number !== 97);
  for (const { number, program } of [...refused, { number: 9999, program: PROGRAM.main }])
    expect(errorOf(await call(number, REFERENCE, program))?.number).toBe(NOT_SUPPORTED);
  expect(errorOf(await call(231, REFERENCE))?.message).toContain('pcs resource delete');
  expect(changes).toEqual([]);
});

test('a guest on another node is paused and active, except for virt-manager', async () => {
  const elsewhere = domainWith({ protection: { ...VM.protection, primary: 'n3' } }, null);
  const { call, changes } = await open(false, { domains: () => Promise.resolve([elsewhere]) });
  const first = async (...request: Parameters<typeof call>) => (await call(...request)).body.readInt32BE(0);
  const answers = async () => ({
    state: await first(212, [REFERENCE, xdr.int(0)]),
    info: await first(16, REFERENCE),
    is_active: await first(150, REFERENCE),
    // Active and inactive domains, in the old calls and in the filtered list.
    listed: [await first(51), await first(25), await first(273, [xdr.int(1), xdr.int(2)])],
  });
  expect(await answers()).toEqual({ state: 3, info: 3, is_active: 1, listed: [1, 0, 0] });
  // The exporter reads the counters of each listed domain. -1 means that there is no such counter.
  expect(await first(64, [REFERENCE, xdr.text('vda')])).toBe(-1);
  expect(await first(65, [REFERENCE, xdr.text('vnet0')])).toBe(-1);
  // Shutdown, destroy and resume.
  for (const number of [33, 12, 28])
    expect(errorOf(await call(number, REFERENCE))?.message).toContain('it runs on n3');
  expect(changes).toEqual([]);
  await call(368, [xdr.int(0), xdr.int(false)]);
  expect(await answers()).toMatchObject({ state: 5, info: 5, is_active: 0 });
});

test.each([
  ['virt-manager', true, [5, 1]],
  ['another client', false, [1, 1]],
])('the states that %s reads if the guest arrives after the XML', async (_, isVirtManager, states) => {
  let domain = domainWith({ protection: { ...VM.protection, primary: 'n3' } }, null);
  const { call } = await open(false, { domains: () => Promise.resolve([domain]) });
  if (isVirtManager) await call(368, [xdr.int(0), xdr.int(false)]);
  expect((await call(14, [REFERENCE, xdr.int(0)])).body.toString()).not.toContain('5903');
  domain = DOMAIN;
  const state = async () => (await call(16, REFERENCE)).body.readInt32BE(0);
  expect([await state(), await state()]).toEqual(states);
});

test("virt-manager's Delete neither stops the guest nor unlinks a file, even if the cluster does not answer", async () => {
  let isDown = false;
  const domains = () => (isDown ? Promise.reject(new Error('no answer')) : Promise.resolve([DOMAIN]));
  const { call, changes } = await open(false, { domains });
  await call(368, [xdr.int(0), xdr.int(false)]);
  expect(errorOf(await call(12, REFERENCE))?.message).toContain('virsh destroy web');
  isDown = true;
  expect(errorOf(await call(97, xdr.text('/any/file')))).toBeUndefined();
  expect(changes).toEqual([]);
});

test.each([
  ['a truncated request', 12, xdr.toBytes(REFERENCE).subarray(0, -4)],
  ['trailing bytes', 12, [REFERENCE, xdr.int(0)]],
  ['a string above the limit', 23, xdr.text('x'.repeat(libvirtLimits.string_bytes + 1))],
  ['a string with a NUL byte', 23, xdr.text('web\0')],
  ['a negative length', 23, xdr.int(-1)],
  ['a list above the limit', 344, xdr.int(libvirtLimits.list_entries + 1)],
])('%s fails only that call', async (_, procedure, body) => {
  const { call, changes } = await open();
  expect(errorOf(await call(procedure, body))?.number).toBe(MALFORMED);
  expect(errorOf(await call(16, REFERENCE))).toBeUndefined();
  expect(changes).toEqual([]);
});

test.each([0, 27, libvirtLimits.packet_bytes + 1, -1])(
  'a packet length of %i ends the connection',
  async (length) => {
    const { input, served } = await open();
    input.write(xdr.toBytes([xdr.int(length), callPacket(2, []).subarray(4)]));
    await expect(served).rejects.toThrow('bytes');
  },
);

test('packets are independent of chunk boundaries', async () => {
  const bytes = xdr.toBytes(READING.map(([procedure, body]) => callPacket(procedure, body)));
  for (const size of [1, 27, 29, 100, bytes.length]) {
    const chunks = Array.from({ length: Math.ceil(bytes.length / size) }, (_, index) =>
      bytes.subarray(index * size, (index + 1) * size),
    );
    const found = [];
    for await (const { procedure, body } of readPackets(Readable.from(chunks))) found.push([procedure, body]);
    expect(found).toEqual(READING.map(([procedure, body]) => [procedure, xdr.toBytes(body)]));
  }
});

test('a flood of calls waits in the input', async () => {
  let pending = 0;
  const domains = () => new Promise(() => (pending += 1));
  const { input } = await open(false, { domains });
  for (let call = 0; call < 1000; call++) input.write(callPacket(51, []));
  await nextTurn();
  expect(pending).toBe(libvirtLimits.calls);
});

test('a client that reads no replies causes no further work, before or after it disconnects', async () => {
  let readings = 0;
  const domains = () => Promise.resolve([{ ...DOMAIN, xml: 'x'.repeat(1 << 16), id: (readings += 1) }]);
  const [input, output] = [new PassThrough(), new PassThrough()];
  const dumps = Array.from({ length: 1000 }, () => callPacket(14, [REFERENCE, xdr.int(0)]));
  input.write(xdr.toBytes([callPacket(1, openRequest(true)), dumps]));
  const served = serveClient({ input, output, is_root: true }, mockHypervisor({ domains }).hypervisor);
  await nextTurn();
  output.destroy(new Error('broken pipe'));
  await served;
  expect(readings).toBeGreaterThan(0);
  expect(readings).toBeLessThanOrEqual(2 * libvirtLimits.calls);
});

test('a client that leaves too many events unread is disconnected', () => {
  const output = new Output(new PassThrough(), () => undefined);
  const header = { program: PROGRAM.main, procedure: 318, type: TYPE.event, serial: 0, status: STATUS.ok };
  for (const bytes of [libvirtLimits.backlog_bytes, 0]) void output.send(header, Buffer.alloc(bytes));
  expect(output.is_broken).toBe(true);
});

test('a migration completes after its client has left, and other calls are answered meanwhile', async () => {
  let finish = (): void => undefined;
  const migrate = () => new Promise<void>((resolve) => (finish = resolve));
  const { input, call, served } = await open(false, { migrate });
  const [procedure, body] = CHANGING.find(([number]) => number === 305) ?? [0, []];
  input.write(callPacket(procedure, body));
  expect((await call(163, REFERENCE)).procedure).toBe(163);
  input.end();
  expect(await Promise.race([served, nextTurn('waiting')])).toBe('waiting');
  finish();
  await served;
});

test('a console relays both directions, and ends with the guest', async () => {
  const guest = new PassThrough();
  const { input, call, receive } = await open(false, { openConsole: () => Promise.resolve(guest) });
  const reply = await call(201, [REFERENCE, xdr.optionalText(undefined), xdr.int(0)]);
  input.write(encodePacket({ ...reply, type: TYPE.stream, status: STATUS.data }, Buffer.from('echo')));
  expect(await receive()).toMatchObject({ type: TYPE.stream, body: Buffer.from('echo') });
  guest.destroy();
  expect(await receive()).toMatchObject({ type: TYPE.stream, status: STATUS.data, body: Buffer.alloc(0) });
});
