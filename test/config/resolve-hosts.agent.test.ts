import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { hostNameOf, lookUpNodes, preferredAddress, resolveHosts } from '../../src/config/resolve-hosts.js';
import { Host } from '../fixtures/host.js';

const hosts = new Map([
  ['n1-sync', '10.0.0.1'],
  ['n2-sync', 'fd00::2'],
  ['home-sync', '127.0.1.1'],
]);

function lookUp(name: string): Promise<{ address: string }> {
  const address = hosts.get(name);
  return address === undefined
    ? Promise.reject(Object.assign(new Error(`getaddrinfo ENOTFOUND ${name}`), { code: 'ENOTFOUND' }))
    : Promise.resolve({ address });
}

test.each([
  ['n1', 'n1-sync'],
  ['n1.example.org', 'n1-sync.example.org'],
])('node %s is %s on the sync network, as VirtualDomain makes such names', (node, name) => {
  expect(hostNameOf(node, '-sync')).toBe(name);
});

test('each node name resolves to its address', async () => {
  expect([...(await lookUpNodes(['n1', 'n2'], '-sync', lookUp))]).toEqual([
    ['n1', { address: '10.0.0.1', port: undefined }],
    ['n2', { address: 'fd00::2', port: undefined }],
  ]);
});

test.each([
  ['n3', 'n3-sync (node n3) cannot be resolved (ENOTFOUND)'],
  ['home', 'resolves to the local address 127.0.1.1'],
])('%s is refused', async (node, sentence) => {
  await expect(lookUpNodes(['n1', node], '-sync', lookUp)).rejects.toThrow(sentence);
});

test('the error names the first unresolvable node regardless of timing', async () => {
  const refuse = async (name: string) => {
    if (name.startsWith('n3')) await sleep(20);
    return lookUp(name);
  };
  await expect(lookUpNodes(['n3', 'n4'], '-sync', refuse)).rejects.toThrow('the host name n3-sync (node n3');
});

test('a lookup times out if the resolver hangs', async () => {
  const silent = () => new Promise<never>(() => undefined);
  await expect(lookUpNodes(['n1', 'n2'], '-sync', silent, 10)).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('was not resolved within 10 ms') as string,
  });
});

test('start reports an unresolvable host name', async () => {
  const host = await Host.create();
  const nodes = '<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>';
  await writeFile(join(host.folder, 'cluster', 'nodes.xml'), nodes);
  const env = {
    OCF_RESKEY_sync_address: '',
    OCF_RESKEY_migration_network_suffix: '-sync.invalid',
    // Too short for a retry.
    OCF_RESKEY_CRM_meta_timeout: '10000',
  };
  const started = await host.run('start', env);
  expect(started.reason).toContain('the host name n1-sync.invalid (node n1');
  // Without a name server, the error is temporary instead of ENOTFOUND.
  expect(started.code).toBe(started.reason?.includes('(ENOTFOUND)') ? 2 : 1);
});

test.each([
  ['a name that does not exist', 'ENOTFOUND', 'bad-config'],
  ['an unavailable name server', 'EAI_AGAIN', 'unavailable'],
])('%s (%s) is %s', async (_, code, expected) => {
  const refuse = () => Promise.reject(Object.assign(new Error(code), { code }));
  await expect(lookUpNodes(['n1'], '-sync', refuse)).rejects.toMatchObject({ code: expected });
});

test('host names are resolved, and IP addresses and ports are kept', async () => {
  const given = new Map([
    ['n1', { address: 'n1-sync', port: 7950 }],
    ['n2', { address: '10.0.0.2', port: undefined }],
  ]);
  expect([...(await resolveHosts(given, lookUp)).values()]).toEqual([
    { address: '10.0.0.1', port: 7950 },
    { address: '10.0.0.2', port: undefined },
  ]);
});

test("the choice among a host's addresses does not depend on the resolver's order", () => {
  const addresses = ['127.0.1.1', 'fe80::1', 'fd00::1', '192.0.2.2', '192.0.2.1'];
  expect(preferredAddress(addresses)).toBe('192.0.2.1');
  expect(preferredAddress(addresses.toReversed())).toBe('192.0.2.1');
  expect(preferredAddress(addresses.slice(0, 3))).toBe('fd00::1');
});
