// What the next start or cold boot needs, with the real agent and a mock cluster.
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { eventually } from '../../fixtures/eventually.js';
import { Host } from '../../fixtures/host.js';

const IN_SYNC = { role: 'secondary', state: 'in-sync', generation: 2 };
const THREE_NODES = { OCF_RESKEY_sync_address: 'n1:10.77.2.1;n2:10.77.2.2;n3:10.77.2.3' };
const CDROM =
  "<disk type='file' device='cdrom'><source file='/nowhere/a.iso'/><target dev='hdc' bus='ide'/></disk>";

function awaitHazard(host: Host, text: string): Promise<void> {
  const has = async () => (await host.attribute('kemari-hazards-vm1'))?.includes(text) === true;
  return eventually(`the hazard "${text}"`, has);
}

/** Adds the online node n3, on which the probe has not found the agent. */
function addNodeWithoutAgent(host: Host): Promise<void> {
  const probe =
    '<lrm_rsc_op id="vm1_last_0" operation="monitor" call-id="5" rc-code="5" op-status="7" interval="0"/>';
  const history = `<lrm id="3"><lrm_resources><lrm_resource id="vm1">${probe}</lrm_resource></lrm_resources></lrm>`;
  const state = `<node_state id="3" uname="n3" in_ccm="true" crmd="online" join="member" expected="member">${history}</node_state>`;
  return host.setCib('protected', (cib) =>
    cib.replace('</nodes>', '<node id="3" uname="n3"/></nodes>').replace('</status>', `${state}</status>`),
  );
}

test.for(['vm1.xml', 'sync.key', 'kernel', 'firmware', 'lib/libkemari_qemu.so'])(
  'a missing %s is a hazard, and the replica keeps its score',
  async (name) => {
    const host = await Host.create();
    const file = join(host.folder, name);
    await host.run('start');
    await rename(file, `${file}.away`);
    await host.setEngineScript({ status: IN_SYNC });
    await awaitHazard(host, file);
    await host.awaitScore('1000');
  },
);

test('the hazard ends when the file is back', async () => {
  const host = await Host.create();
  await host.run('start');
  await rm(join(host.folder, 'initrd'));
  await host.setEngineScript({ status: IN_SYNC });
  await awaitHazard(host, 'vm1 could not start on n1 again: cannot read <initrd>');
  await writeFile(join(host.folder, 'initrd'), '');
  await eventually('its end', async () => (await host.attribute('kemari-hazards-vm1')) === undefined);
});

test('an edit that QEMU would reject is a hazard', async () => {
  const host = await Host.create();
  await host.run('start');
  await writeFile(
    host.config,
    (await readFile(host.config, 'utf8')).replace('pc-i440fx-7.2', 'pc-i440fx-99.0'),
  );
  await host.setEngineScript({ status: IN_SYNC });
  await awaitHazard(host, "unknown machine type 'pc-i440fx-99.0'");
});

const diskAt = (path: string) =>
  `<disk type='file' device='disk'><source file='${path}'/><target dev='vda' bus='virtio'/></disk>`;

test('an edit that names a copy of the disk is a hazard', async () => {
  const host = await Host.create();
  const used = join(host.folder, 'used.img');
  const copy = join(host.folder, 'copy.img');
  for (const image of [used, copy]) await writeFile(image, Buffer.alloc(1 << 20));
  await host.writeDomain({ devices: diskAt(used) });
  await host.run('start');
  await host.writeDomain({ devices: diskAt(copy) });
  await host.setEngineScript({ status: IN_SYNC });
  await awaitHazard(host, `names ${copy} for vda, but the guest writes to ${used}`);
});

test('the loss of an image that precedes the disk in the boot order is a hazard', async () => {
  const drives = [{ kind: 'cdrom', name: 'hdc', medium: '/nowhere/a.iso' }];
  const host = await Host.create({ status: { drives } });
  const image = join(host.folder, 'vm1.img');
  await writeFile(image, Buffer.alloc(1 << 20));
  await host.writeDomain({ devices: CDROM + diskAt(image) });
  const order = "<boot dev='cdrom'/><boot dev='hd'/>";
  await writeFile(
    host.config,
    (await readFile(host.config, 'utf8')).replace(/<kernel>.*<\/cmdline>/s, order),
  );
  expect(await host.run('start')).toMatchObject({ code: 0 });
  await host.setEngineScript({ status: { ...IN_SYNC, drives } });
  await awaitHazard(host, 'the guest boots from hdc, and /nowhere/a.iso is missing on n1');
});

test('an instance starts without its CD-ROM image, and reports it', async () => {
  const host = await Host.create({ status: { drives: [{ kind: 'cdrom', name: 'hdc', medium: null }] } });
  await host.writeDomain({ devices: CDROM });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  await eventually('the report', async () => (await host.attribute('kemari.media.vm1')) !== undefined);
  expect(await host.attribute('kemari.media.vm1')).toContain('"missing":"/nowhere/a.iso"');
});

test('an instance does not start without the image that the guest boots from', async () => {
  const host = await Host.create();
  await host.writeDomain({ devices: CDROM });
  await writeFile(host.config, (await readFile(host.config, 'utf8')).replace(/<kernel>.*<\/cmdline>/s, ''));
  const { code, reason } = await host.run('start');
  expect([code, reason]).toEqual([5, expect.stringContaining('CD-ROM hdc: cannot read /nowhere/a.iso')]);
});

test('a node without Kemari does not hold up the first boot, or a later one', async () => {
  const host = await Host.create();
  await addNodeWithoutAgent(host);
  await host.run('start', THREE_NODES);
  await host.awaitScore('5');
  await host.run('stop', THREE_NODES);
  await writeFile(
    host.paths.state,
    JSON.stringify({ ...(await host.state()), generation: 2, owner: 'n2', sync: 'protected' }),
  );
  await host.setAttribute('kemari-vm1-disk', 'n2', '2:n2:protected:secondary');
  await host.setCib('protected');
  await host.run('start', THREE_NODES);
  await host.awaitScore('5');
});

test('a node that has lost Kemari holds up the boot if it may have had the replica', async () => {
  const host = await Host.create();
  await host.run('start');
  await host.run('stop');
  await writeFile(
    host.paths.state,
    JSON.stringify({ ...(await host.state()), generation: 2, owner: 'n3', sync: 'protected' }),
  );
  await addNodeWithoutAgent(host);
  await host.run('start', THREE_NODES);
  const advice = async () => (await host.attribute('kemari-advice-vm1')) ?? '';
  await eventually('the advice', async () => (await advice()).includes('n3 has not reported its state'));
  expect(await advice()).toContain('run on n1: kemari force-boot vm1');
});
