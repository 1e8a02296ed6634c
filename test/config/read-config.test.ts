import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { tapName } from '../../src/config/engine-spec.js';
import { readVm } from '../../src/config/read-config.js';
import { checkRequirements } from '../../src/config/requirements.js';
import { syncEndpoints } from '../../src/config/sync-endpoints.js';
import type { AgentError } from '../../src/common/error.js';
import { hangingFile } from '../fixtures/fifo.js';
import type { SyncAddress } from '../../src/pacemaker/sync-address.js';
import { readParameters } from '../../src/pacemaker/parameters.js';

let folder: string;
let file: string;
beforeAll(async () => {
  folder = await mkdtemp('/tmp/kemari-config-');
  file = join(folder, 'vm1.xml');
});
afterAll(() => rm(folder, { recursive: true }));

test('the example is accepted', async () => {
  const example = fileURLToPath(new URL('../../ocf/examples/vm1.xml', import.meta.url));
  expect(await readVm(example, {})).toMatchObject({
    name: 'vm1',
    memory_mib: 256,
    cpu: 'qemu64,svm=off,vmx=off',
  });
});

test.each([
  ['nothing', '', /vm1\.xml:1: not a libvirt domain/],
  ['truncated XML', '<domain type="kvm">\n<name>', /vm1\.xml:\d: not a libvirt domain/],
  ['JSON', '{"uuid": 1}', /not a libvirt domain/],
  ['too much data', `<domain><!-- ${'x'.repeat(300_000)} --></domain>`, /a domain XML has at most/],
])('a file that holds %s is refused', async (_, content, sentence) => {
  await writeFile(file, content);
  await expect(readVm(file, {})).rejects.toThrow(sentence);
});

test('a missing file and a directory are rejected', async () => {
  await expect(readVm(join(folder, 'none.xml'), {})).rejects.toThrow('does not exist');
  await expect(readVm(folder, {})).rejects.toThrow('is not a file');
});

test('a missing kernel is a missing requirement', async () => {
  const vm = await readVm(fileURLToPath(new URL('../../ocf/examples/vm1.xml', import.meta.url)), {});
  const values = readParameters({ OCF_RESKEY_config: file });
  const lacking = { ...vm, kernel: join(folder, 'none') };
  const error: unknown = await checkRequirements(lacking, values).catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: 'missing-requirement' });
  expect((error as AgentError).message).toContain(`cannot read <kernel> ${join(folder, 'none')}`);
});

test('a FIFO is rejected without blocking', async () => {
  const fifo = join(folder, 'fifo.xml');
  await hangingFile(fifo);
  await expect(readVm(fifo, {})).rejects.toThrow('is not a file');
});

const from = 'parameter sync_address';
const address = (text: string): SyncAddress => ({ address: text, port: undefined });

test("a per-node port overrides the resource's port", () => {
  const addresses = new Map<string, SyncAddress>([
    ['n1', { address: '10.0.0.1', port: 7901 }],
    ['n2', address('fd00::2')],
  ]);
  expect(syncEndpoints({ addresses, from }, 7900, 'n1')).toEqual({
    listen: { address: '10.0.0.1', port: 7901 },
    peers: [{ node: 'n2', address: 'fd00::2', port: 7900 }],
  });
});

test('missing, duplicate and too many addresses are rejected', () => {
  const two = new Map([
    ['n1', address('10.0.0.1')],
    ['n2', address('10.0.0.2')],
  ]);
  expect(() => syncEndpoints({ addresses: two, from }, 7900, 'n3')).toThrow(
    'parameter sync_address does not list this node, n3: use the names that crm_node -l shows (found n1, n2)',
  );
  const one = new Map([['n1', address('10.0.0.1')]]);
  expect(() => syncEndpoints({ addresses: one, from }, 7900, 'n1')).toThrow('only n1 has a sync address');
  const same = new Map([...two, ['n3', address('10.0.0.2')]]);
  expect(() => syncEndpoints({ addresses: same, from }, 7900, 'n1')).toThrow(
    'n2 and n3 have the same sync address 10.0.0.2, port 7900',
  );
  const many = new Map(Array.from({ length: 33 }, (_, i) => [`n${i}`, address(`10.0.0.${i}`)] as const));
  expect(() => syncEndpoints({ addresses: many, from }, 7900, 'n1')).toThrow(
    '33 nodes have a sync address: 32 at most',
  );
});

test('with three nodes, both other nodes are peers', () => {
  const three = new Map(['n1', 'n2', 'n3'].map((node, i) => [node, address(`10.0.0.${i + 1}`)] as const));
  const { listen, peers } = syncEndpoints({ addresses: three, from }, 7900, 'n2');
  expect(listen).toEqual({ address: '10.0.0.2', port: 7900 });
  expect(peers.map(({ node }) => node)).toEqual(['n1', 'n3']);
});

test('the name of a TAP device always fits, and differs between resources', () => {
  const names = ['vm1', 'a-resource-with-a-long-name', 'a-resource-with-a-long-name2', 'dots.in.it'].flatMap(
    (resource) => [0, 1, 7].map((number) => tapName(resource, number)),
  );
  for (const name of names) expect(name).toMatch(/^[a-z0-9_-]{1,15}$/);
  expect(new Set(names).size).toBe(names.length);
  expect(names[0]).toBe('kvm1');
});
