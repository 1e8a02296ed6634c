// The storage servers of a guest become available after the nodes.
import { beforeAll, expect, test } from 'vitest';
import { failuresOf } from '../../../src/pacemaker/cluster-status.js';
import { startTarget, TARGET, TARGET_ADDRESS } from '../../lab/iscsi.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { ProtectedGuest } from '../protected-guest.js';
import { awaitReason, shell, useCluster } from '../admin/boot-steps.js';

const NBD_PORT = 10_809;
const ISCSI_DISK = `<disk type='network' device='disk'>
  <driver name='qemu' type='raw'/>
  <source protocol='iscsi' name='${TARGET}/1'><host name='${TARGET_ADDRESS}'/></source>
  <target dev='vdb' bus='virtio'/>
</disk>`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
});
useCluster(() => guest);

test('the guest boots without a cleanup when its NBD and iSCSI servers appear', async () => {
  const { lab } = guest;
  await writeDomain(
    lab,
    'vm1',
    domainXml({ disk: { source: NBD_PORT } }).replace('</disk>', `</disk>${ISCSI_DISK}`),
  );
  await lab.node('n1').run(createCommand('vm1', { disk_mode: 'shared' }));
  expect(await awaitReason(guest, 'n1', 'nbd://')).toMatchObject({ state: 'down' });
  await shell(guest, 'n1', 'crm_resource --wait --timeout 60s; truncate -s 16M /srv/vm1.img');

  for (const node of lab.nodes)
    await shell(guest, node, `nbdkit --ipaddr 127.0.0.1 --port ${NBD_PORT} file /srv/vm1.img`);
  await startTarget(
    lab,
    `truncate -s 16M ${lab.run}/unit.img
    admin --op new --mode logicalunit --tid 1 --lun 1 --backing-store ${lab.run}/unit.img
    admin --op bind --mode target --tid 1 --initiator-address ALL`,
  );
  await guest.protected();
  expect(failuresOf(await lab.status('n1'), 'vm1')).toEqual([]);
});
