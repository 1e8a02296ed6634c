import { rename, writeFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { eventually } from '../../fixtures/eventually.js';
import { Host } from '../../fixtures/host.js';

const refuse = { promote: { code: 'disk-unavailable', message: 'the boot is refused' } };

function awaitAdvice(host: Host, text: string): Promise<void> {
  return eventually(
    `the advice "${text}"`,
    async () => (await host.attribute('kemari-advice-vm1'))?.includes(text) === true,
  );
}

/** The third failure delays the next attempt beyond the end of the test. */
async function failBoots(host: Host): Promise<void> {
  for (let count = 0; count < 3; count += 1) expect(await host.run('promote')).toMatchObject({ code: 1 });
  expect(await host.attribute('master-vm1')).toBe('-INFINITY');
}

test('after a refused boot, the node offers no score until its disk is back', async () => {
  const host = await Host.create({ refuse });
  const image = `${host.folder}/a.img`;
  await writeFile(image, Buffer.alloc(4096));
  await host.writeDomain({
    devices: `<disk type='file'><driver type='raw'/><source file='${image}'/><target dev='vda' bus='virtio'/></disk>`,
  });
  await host.run('start');
  await rename(image, `${image}.away`);
  await failBoots(host);
  await awaitAdvice(host, `${image} is missing`);
  expect(await host.state()).toMatchObject({ generation: 0 });
  await rename(`${image}.away`, image);
  await host.awaitScore('5');
});

test('a malformed fencing constraint withholds the score until it is deleted', async () => {
  const host = await Host.create();
  const constraint = '<rsc_location id="kemari-claim-vm1" rsc="vm1-clone" node="n1" score="0"/>';
  await host.setCib('protected', (cib) => cib.replace('</constraints>', `${constraint}</constraints>`));
  await host.run('start');
  await failBoots(host);
  await awaitAdvice(host, 'n1 cannot boot the guest: the fencing constraint of vm1 is malformed');
  await host.setCib('protected');
  await host.awaitScore('5');
});

test('the delay after a failed boot outlasts the engine, and ends with a probe', async () => {
  const host = await Host.create({ refuse });
  await host.run('start');
  await failBoots(host);
  const { engine } = await host.record();
  if (engine) process.kill(engine.pid, 'SIGKILL');
  await host.awaitScore(undefined);
  await host.run('stop');
  await host.run('start');
  await awaitAdvice(host, 'the last boot on n1 failed: the boot is refused');
  expect(await host.attribute('master-vm1')).toBe('-INFINITY');
  await host.run('monitor', { OCF_RESKEY_CRM_meta_interval: '0' });
  await host.awaitScore('5');
});

async function writeDisk(host: Host, name: string): Promise<void> {
  const image = `${host.folder}/${name}`;
  await writeFile(image, Buffer.alloc(4096, 1));
  await host.writeDomain({
    devices: `<disk type='file'><driver type='raw'/><source file='${image}'/><target dev='vda' bus='virtio'/></disk>`,
  });
}

test.for(['auto', 'shared'])(
  'with disk_mode=%s, a guest boots from a disk in another script',
  async (mode) => {
    const [host, env] = [await Host.create(), { OCF_RESKEY_disk_mode: mode }];
    await writeDisk(host, 'büro диск.img');
    await host.run('start', env);
    await host.awaitScore('5');
    expect(await host.run('promote', env)).toMatchObject({ code: 0 });
    expect(JSON.parse((await host.attribute('kemari-owns-vm1')) ?? '')).toMatchObject({
      disks: [{ name: `${host.folder}/büro диск.img` }],
    });
  },
);

test.for([
  ['shared', 'kemari-owns-vm1'],
  ['auto', 'kemari-candidate-vm1'],
] as const)(
  'with disk_mode=%s, a node offers no boot and says why if attrd rejects %s',
  async ([mode, name]) => {
    const [host, env] = [await Host.create(), { OCF_RESKEY_disk_mode: mode }];
    await writeDisk(host, 'a.img');
    await host.setCluster(`rejects-${name}`);
    await host.run('start', env);
    await awaitAdvice(host, `failed to set the node attribute ${name}: attrd_updater failed`);
    expect(await host.attribute('master-vm1')).not.toBe('5');
    await host.setCluster(`rejects-${name}`, false);
    await host.awaitScore('5');
  },
);

test('for a locked image on NFS version 3, the advice does not wait for an expiry', async () => {
  const locked = { code: 'disk-unavailable', message: 'the disk is in use on another host' };
  const host = await Host.create({ refuse: { 'check-disk-locks': locked } });
  const mounts = JSON.stringify({ filesystems: [{ target: host.folder, fstype: 'nfs' }] });
  await writeFile(`${host.folder}/bin/findmnt`, `#!/bin/sh\necho '${mounts}'\n`, { mode: 0o755 });
  await writeDisk(host, 'a.img');
  await host.run('start', { OCF_RESKEY_disk_mode: 'shared' });
  await awaitAdvice(host, 'restart the NFS server');
  await host.setEngineScript({});
  await host.awaitScore('5');
});
