import { existsSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { assert, expect, onTestFinished, test, vi } from 'vitest';
import { parseXml, type Element } from '../../src/common/xml.js';
import { vmResources } from '../../src/pacemaker/resources.js';
import { freeSyncPort, reservationOf, reservationUpdate } from '../../src/pacemaker/sync-ports.js';
import { cib, modifyCib } from '../../src/pacemaker/tools.js';

type Pairs = Readonly<Record<string, string>>;

function set(type: string, id: string, pairs: Pairs): string {
  const xml = Object.entries(pairs).map(
    ([name, value]) => `<nvpair id="${id}-${name}" name="${name}" value="${value}"/>`,
  );
  return xml.length === 0 ? '' : `<${type} id="${id}-${type}">${xml.join('')}</${type}>`;
}

const vm = (id: string, parameters: Pairs = {}, meta: Pairs = {}) =>
  `<primitive id="${id}" class="ocf" provider="kemari" type="vm">${set('instance_attributes', id, parameters)}${set('meta_attributes', id, meta)}</primitive>`;
const reserved = (id: string, port: number) => vm(id, {}, { 'kemari-sync-port': `${port}` });
const cibXml = (resources: readonly string[]) =>
  `<cib validate-with="pacemaker-3.0" admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config/><nodes/>
  <resources>${resources.join('')}</resources><constraints/></configuration><status/></cib>`;

const NET_A = { sync_address: 'n1:10.0.0.1;n2:10.0.0.2' };
const NET_B = { sync_address: 'n1:10.0.1.1;n2:10.0.1.2' };

test.each([
  ['the only VM', [vm('me')], 7900],
  ['a second VM', [reserved('a', 7900), vm('me')], 7901],
  ['a VM that replaces a deleted one', [reserved('a', 7900), reserved('c', 7902), vm('me')], 7901],
  ['a VM next to an explicit port', [vm('a', { sync_port: '7900' }), vm('me')], 7901],
  [
    'a VM next to per-node ports',
    [vm('a', { sync_port: '7901', sync_address: 'n1:10.0.0.1:7900;n2:10.0.0.2' }), vm('me')],
    7902,
  ],
  [
    'a VM next to a port from a template',
    [
      vm('t', { sync_port: '7900' }).replaceAll('primitive', 'template'),
      '<primitive id="a" template="t"/>',
      vm('me'),
    ],
    7901,
  ],
  [
    "a VM next to another agent's resource",
    [vm('a', { sync_port: '7900' }).replace('kemari', 'other'), vm('me')],
    7900,
  ],
  ['a new VM next to a 0.1.0 VM', [vm('me'), vm('old', NET_A)], 7901],
  ['a new VM on the network of a 0.1.0 VM', [vm('old', NET_A), vm('me', NET_A)], 7901],
  [
    'a new VM with host names next to a 0.1.0 VM',
    [vm('old', NET_A), vm('me', { sync_address: 'n1:a;n2:b' })],
    7901,
  ],
  ['a 0.1.0 VM next to new VMs', [vm('a'), vm('me', NET_A), vm('b', NET_A)], 7900],
  ['a 0.1.0 VM next to one on another network', [vm('old', NET_B), vm('me', NET_A)], 7900],
])('the port of %s', (_, resources, port) => {
  expect(freeSyncPort(parseXml(cibXml(resources)), 'me', [])).toBe(port);
});

test('busy ports are skipped up to the end of the range', () => {
  const root = parseXml(cibXml([vm('me')]));
  const busy = Array.from({ length: 99 }, (_, index) => 7900 + index);
  expect(freeSyncPort(root, 'me', busy)).toBe(7999);
  expect(freeSyncPort(root, 'me', [...busy, 7999])).toBeUndefined();
});

test('cibadmin applies only the first of several conflicting reservations', async ({ skip }) => {
  skip(!existsSync('/usr/sbin/cibadmin'), 'cibadmin is not installed');
  const directory = await mkdtemp(join(tmpdir(), 'kemari-cib-'));
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await rm(directory, { recursive: true });
  });
  const file = join(directory, 'cib.xml');
  await writeFile(file, cibXml([vm('a', NET_A), vm('b', {}, { priority: '1' })]));
  vi.stubEnv('CIB_file', file);
  vi.stubEnv('PATH', '/usr/sbin');
  const reserve = (seen: Element, id: string, port: number) => {
    const resource = vmResources(seen).find((one) => one.id === id);
    assert(resource);
    return modifyCib(reservationUpdate(seen, resource, port));
  };

  const stale = await cib();
  await reserve(stale, 'a', 7900);
  await expect(reserve(stale, 'a', 7905)).rejects.toThrow('cibadmin failed');
  await expect(reserve(stale, 'b', 7900)).rejects.toThrow('cibadmin failed');
  await reserve(await cib(), 'b', 7901);
  const vms = vmResources(await cib());
  expect(vms.map(reservationOf)).toEqual(['7900', '7901']);
  // The parameters of a are intact, and b still has one set, now with two meta attributes.
  expect(vms[0]?.parameters.get('sync_address')).toBe(NET_A.sync_address);
  expect(vms[1]?.primitive.children.map(({ children }) => children.length)).toEqual([2]);

  // pcs can remove what crm_resource adds only if both use the same set.
  await execa('crm_resource', ['-r', 'a', '--meta', '-p', 'requires', '-v', 'quorum']);
  const sets = vmResources(await cib())[0]?.primitive.children.filter(
    ({ name }) => name === 'meta_attributes',
  );
  expect(sets?.map(({ children }) => children.length)).toEqual([2]);
});

test('a reservation does not join a set that has a rule', () => {
  const ruled = vm('a', {}, { priority: '1' }).replace('<nvpair', '<rule id="r" score="0"/><nvpair');
  const seen = parseXml(cibXml([ruled]));
  const [resource] = vmResources(seen);
  assert(resource);
  expect(reservationUpdate(seen, resource, 7900).xml).toContain('<meta_attributes id="a-kemari-meta">');
});
