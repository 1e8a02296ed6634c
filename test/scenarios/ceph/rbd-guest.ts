// Creates a guest on an RBD image with the default features. Ceph runs on a third node in standby.
import { expect } from 'vitest';
import { domainXml } from '../../lab/kemari/domain.js';
import { importWithSecrets } from '../../lab/kemari/import.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { nodeAddress } from '../../lab/networks.js';
import { RESOURCE, type ProtectedGuest } from '../protected-guest.js';

/** The administrator's command on n3. */
export const CEPH = ['ceph', '--conf', '/srv/ceph/ceph.conf'];
export const WAIT = { timeout_ms: 120_000 };
const MONITOR = nodeAddress('sync', 3);
const DISK = `<disk type='network'>
  <source protocol='rbd' name='rbd/locked'><host name='${MONITOR}'/></source>
  <auth username='kemari'><secret type='ceph' usage='client.kemari secret'/></auth>
  <target dev='vda'/>
</disk>`;

/** Returns the key of client.kemari. */
export async function createOnRbd(guest: ProtectedGuest): Promise<string> {
  const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line], WAIT);
  await shell('n1', 'pcs node standby n3');
  await shell('n3', `/run/project/test/lab/ceph.sh /srv/ceph ${MONITOR} vm1 128M`);
  await shell('n3', 'rbd --conf /srv/ceph/ceph.conf create locked --size 128M');
  const key = await shell('n3', 'ceph --conf /srv/ceph/ceph.conf auth get-key client.kemari');
  const report = await importWithSecrets(guest.lab, RESOURCE, domainXml().replace('<devices>', `$&${DISK}`), [
    {
      uuid: '0a81f5b2-8403-4b23-88d6-21ccc2f80d63',
      usage: "<usage type='ceph'><name>client.kemari secret</name></usage>",
      value: Buffer.from(key, 'base64'),
    },
  ]);
  expect(report).toContain('Both nodes need the rbd command');
  await guest.lab.node('n1').run(createCommand(RESOURCE));
  return key;
}
