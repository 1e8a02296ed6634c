// A copied domain XML still names the disk of a protected VM.
import { beforeAll, expect, test } from 'vitest';
import { failuresOf } from '../../../src/pacemaker/cluster-status.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { ProtectedGuest } from '../protected-guest.js';
import { WAIT, awaitReason, awaitService, shell, useCluster } from '../admin/boot-steps.js';

const [IMAGE, LINK, OWN_IMAGE] = ['/srv/vm1.img', '/srv/link.img', '/srv/vm2.img'];
const AT_REST = 'crm_resource --wait --timeout 60s';

let owner: ProtectedGuest;
let copy: ProtectedGuest;
const defineCopy = (source: string) =>
  writeDomain(copy.lab, 'vm2', domainXml({ number: 2, disk: { source } }));

beforeAll(async () => {
  owner = await ProtectedGuest.hosts();
  copy = new ProtectedGuest(owner.lab, 2);
  await shell(owner, 'n1', `truncate -s ${VERIFIER_DISK_SIZE} ${IMAGE} ${OWN_IMAGE}; ln -s ${IMAGE} ${LINK}`);
  await owner.create({ disk: { source: IMAGE } });
  await defineCopy(LINK);
  await owner.lab.node('n1').run(createCommand('vm2'));
});
useCluster(() => owner);

test('the copy waits quietly while the owner fails over and moves', async () => {
  const { lab } = owner;
  for (const node of lab.nodes) await copy.state(node, ['empty'], WAIT.timeout_ms);
  const verifier = await WriteVerifier.open(lab, 'file', { pause_s: 0.05 });
  await verifier.waitForEntries(10);
  const first = await owner.primary();
  await owner.killQemu(first);
  await owner.promotedOn(owner.other(first));
  await owner.protected();
  expect(await copy.coldBoots()).toBe(0);
  await shell(owner, first, AT_REST);
  await lab.node(first).run(moveCommand('vm1', first), WAIT);
  expect(await owner.protected()).toBe(first);
  await verifier.waitForEntries(10);
  await verifier.close();

  expect(await awaitReason(copy, 'n2', `the VM vm1 owns ${LINK}`)).toMatchObject({
    state: 'down',
    next_step: 'give vm2 its own disk in its domain XML, on every node',
  });
  expect(await copy.supervisorLogs()).not.toContain('promoting');
  expect(await shell(owner, 'n1', 'kemari doctor || true')).toContain(
    `BAD   resource vm2: the VM vm1 also has the disk ${LINK}`,
  );
});

test('a disabled owner keeps its disk after a restart of the cluster', async () => {
  const { lab } = owner;
  await shell(owner, 'n1', `pcs resource disable vm1-clone; ${AT_REST}`);
  await Promise.all(lab.nodes.map((node) => lab.power.off(node)));
  await Promise.all(lab.nodes.map((node) => lab.power.on(node)));
  await awaitReason(copy, 'n1', 'the VM vm1 owns');
  await shell(owner, 'n1', AT_REST);
  expect(await copy.coldBoots()).toBe(0);
});

test('the copy boots by itself when it has its own disk and no program uses that disk', async () => {
  await shell(
    copy,
    'n1',
    `qemu-nbd --fork --pid-file /run/user.pid --socket /run/user.sock -f raw ${OWN_IMAGE} &>/dev/null`,
  );
  await defineCopy(OWN_IMAGE);
  await awaitReason(copy, 'n1', `the disk ${OWN_IMAGE} is in use`);
  await shell(copy, 'n1', `${AT_REST}; kill $(cat /run/user.pid)`);
  await copy.protected();
  await awaitService(copy);
  expect(failuresOf(await copy.lab.status('n1'), 'vm2')).toEqual([]);
});
