// The addresses and the port that `start` chooses, with fake cluster tools.
import { once } from 'node:events';
import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { listeningPorts } from '../../src/host/listening-ports.js';
import { readSpec } from '../../src/state/launch.js';
import { Host } from '../fixtures/host.js';

const CLONE = { OCF_RESKEY_CRM_meta_clone: '0' };
const DEFAULTS = { ...CLONE, OCF_RESKEY_sync_address: '', OCF_RESKEY_CRM_meta_kemari_sync_port: '7903' };

/** Corosync has two links. Only the CIB knows the name of the second node. */
async function hostWithTwoLinks(setting = ''): Promise<Host> {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  const script = `#!/bin/sh
echo 'nodelist.node.0.name (str) = n1
nodelist.node.0.ring0_addr (str) = 10.0.0.1
nodelist.node.0.ring1_addr (str) = 10.0.1.1
nodelist.node.1.nodeid (u32) = 2
nodelist.node.1.ring0_addr (str) = 10.0.0.2
nodelist.node.1.ring1_addr (str) = 10.0.1.2
${setting}'`;
  await writeFile(join(host.folder, 'bin', 'corosync-cmapctl'), script, { mode: 0o755 });
  await writeFile(
    join(host.folder, 'cluster', 'nodes.xml'),
    '<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>',
  );
  return host;
}

test.each([
  ['the standby link', '', 1],
  ['the link with the lowest priority', 'totem.interface.1.knet_link_priority (u8) = 5', 0],
])('without a sync address, start uses %s', async (_, setting, link) => {
  const host = await hostWithTwoLinks(setting);
  await host.setAttribute('kemari-endpoint-vm1', 'n2', '{}');
  expect(await host.run('start', DEFAULTS)).toMatchObject({ code: 0 });
  expect(JSON.parse(await readFile(host.paths.spec, 'utf8'))).toMatchObject({
    listen: { address: `10.0.${link}.1`, port: 7903 },
    peers: [{ node: 'n2', address: `10.0.${link}.2`, port: 7903 }],
  });
});

test('an instance dials a running peer on its link, and then listens on the standby link', async () => {
  const host = await hostWithTwoLinks();
  await host.setAttribute('kemari-endpoint-vm1', 'n2', '{"port":7903,"link":0}');
  expect(await host.run('start', DEFAULTS)).toMatchObject({ code: 0 });
  expect(await host.run('reload-agent', DEFAULTS)).toMatchObject({ code: 0 });
  expect(await readSpec(host.paths)).toMatchObject({
    listen: { address: '10.0.1.1', port: 7903 },
    peers: [{ node: 'n2', address: '10.0.0.2', port: 7903 }],
  });
});

test('a running instance follows a node that joins Corosync, and then the node attributes', async () => {
  const host = await hostWithTwoLinks();
  await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:stopped');
  await host.run('start', DEFAULTS);
  const addresses = async (nodes: string) => {
    await writeFile(join(host.folder, 'cluster', 'nodes.xml'), `<nodes>${nodes}</nodes>`);
    expect(await host.run('reload-agent', DEFAULTS)).toMatchObject({ code: 0, reason: undefined });
    const { listen, peers } = await readSpec(host.paths);
    return [listen, ...peers].map(({ address, port }) => `${address}:${port}`);
  };
  const third = ['name (str) = n3', 'ring0_addr (str) = 10.0.0.3', 'ring1_addr (str) = 10.0.1.3'];
  const lines = third.map((line) => `\necho 'nodelist.node.2.${line}'`);
  await appendFile(join(host.folder, 'bin', 'corosync-cmapctl'), lines.join(''));
  const node = (id: number, content = '') => `<node id="${id}" uname="n${id}">${content}</node>`;
  expect(await addresses([1, 2, 3].map((id) => node(id)).join(''))).toEqual([
    '10.0.1.1:7903',
    '10.0.1.2:7903',
    '10.0.1.3:7903',
  ]);
  const attribute = (id: number) =>
    `<instance_attributes><nvpair name="kemari-sync-address" value="10.0.2.${id}"/></instance_attributes>`;
  expect(await addresses([1, 3].map((id) => node(id, attribute(id))).join(''))).toEqual([
    '10.0.2.1:7903',
    '10.0.2.3:7903',
  ]);
});

test('a probe reports busy ports even before the resource is a clone', async () => {
  const host = await Host.create();
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
  await host.awaitStatePublisher();
  expect(await host.attribute('kemari-endpoint-vm1')).toMatch(/^\{"busy":\[[\d,]*\]\}$/);
});

test('a clone that is not promotable fails under Pacemaker, but starts by hand', async () => {
  const host = await hostWithTwoLinks();
  await host.setCib('protected', (cib) => cib.replace('name="promotable"', 'name="other"'));
  expect(await host.run('start', CLONE)).toMatchObject({
    code: 6,
    reason:
      'Not a promotable clone. Run: pcs resource meta vm1-clone promotable=true; pcs resource cleanup vm1',
  });
  expect(await host.run('start', { OCF_RESKEY_CRM_meta_on_node: '' })).toMatchObject({ code: 0 });
  expect((await host.run('fence-peer vm1-clone --dry-run')).stdout).toContain('next: ');
});

test('a listener occupies its port only on its own address', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  expect(await listeningPorts('127.0.0.1')).toContain(port);
  expect(await listeningPorts('127.0.0.2')).not.toContain(port);
});
