import { readFile, writeFile } from 'node:fs/promises';
import { expect, onTestFinished, test } from 'vitest';
import { Host } from '../fixtures/host.js';

/** A host with vm1, and a later resource `copy` that has the same domain XML. */
async function hostWithCopy(devices = '') {
  const host = await Host.create();
  const [image, config] = [`${host.folder}/a.img`, `${host.folder}/copy.xml`];
  await writeFile(image, Buffer.alloc(4096));
  await host.writeDomain({
    devices: `<disk type='file'><driver type='raw'/><source file='${image}'/><target dev='vda' bus='virtio'/></disk>${devices}`,
  });
  await writeFile(config, await readFile(host.config));
  const parameters = `<instance_attributes id="c"><nvpair id="c-1" name="config" value="${config}"/></instance_attributes>`;
  const primitive = `<primitive id="copy" class="ocf" provider="kemari" type="vm">${parameters}</primitive>`;
  const clone = `<clone id="copy-clone">${primitive}<meta_attributes id="m"><nvpair id="m-1" name="promotable" value="true"/></meta_attributes></clone>`;
  await host.setCib('protected', (cib) => cib.replace('</resources>', `${clone}</resources>`));
  return { host, image, config };
}

test('a promote refuses a disk that another guest has used since the score was offered', async () => {
  const { host, image } = await hostWithCopy();
  await host.run('start');
  await host.awaitScore('5');
  await host.setAttribute('kemari-copy-disk', 'n2', '3:n2:protected:replica');
  expect(await host.run('promote')).toMatchObject({
    code: 1,
    reason: `the VM copy owns ${image}: give vm1 its own disk in its domain XML, on every node`,
  });
  expect(await host.attribute('master-vm1')).toBe('-INFINITY');
  expect(await host.state()).toMatchObject({ generation: 0 });
});

test('a stopped VM keeps its disk without node attributes, until its resource is deleted', async () => {
  const { host, config } = await hostWithCopy();
  const copy = { OCF_RESOURCE_INSTANCE: 'copy', OCF_RESKEY_config: config, OCF_RESKEY_sync_port: '7901' };
  onTestFinished(async () => {
    await host.run('stop', copy);
  });
  await host.setEngineScript({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  expect(await host.run('start', copy)).toMatchObject({ code: 0 });
  await expect
    .poll(() => readFile(`${host.folder}/state/copy/disk-claim.json`, 'utf8'), { timeout: 20_000 })
    .toContain('used_ms');
  await host.run('stop', copy);
  await host.forgetAttributes();
  await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary');
  await host.setEngineScript({});
  await host.run('start');
  await expect
    .poll(() => host.attribute('kemari-advice-vm1'), { timeout: 20_000 })
    .toContain('the VM copy owns');
  expect(await host.attribute('master-vm1')).toBe('-INFINITY');
  await host.setCib('protected');
  await host.awaitScore('5');
  expect(await host.run('promote')).toMatchObject({ code: 0 });
});

test('a replica starts and is promoted although another guest runs on its disk', async () => {
  const { host } = await hostWithCopy();
  await host.setAttribute('kemari-copy-disk', 'n2', '3:n2:solo:primary');
  await host.setEngineScript({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  await host.awaitScore('1000');
  expect(await host.run('promote')).toMatchObject({ code: 0 });
});

test('import and check-config warn of what another VM has too', async () => {
  const { host, image, config } =
    await hostWithCopy(`<graphics type='vnc' port='5905' autoport='no'/><video><model type='vga'/></video>
    <channel type='unix'><source mode='bind' path='/run/a.sock'/><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>`);
  for (const command of [`check-config ${host.config}`, `import ${host.config} ${host.folder}/new.xml`]) {
    const { code, stdout } = await host.run(command);
    expect(code, stdout).toBe(0);
    for (const what of [
      `disk ${image}`,
      'name vm1',
      'UUID 6f1c',
      'MAC address 52:54:00:6b:00:01',
      'VNC port 5905',
      'guest agent socket /run/a.sock',
    ])
      expect(stdout).toContain(`the VM copy also has the ${what}`);
    expect(stdout).toMatch(/also has the disk \S*tpm/);
  }
  expect((await host.run(`check-config ${config}`)).stdout).not.toContain('also has');
});

test('a node accepts no resync of a blank disk until its owner is deleted', async () => {
  const { host } = await hostWithCopy();
  await host.setAttribute('kemari-copy-disk', 'n2', '3:n2:clean:stopped');
  await host.setAttribute('kemari-vm1-disk', 'n2', '1:n2:solo:primary');
  expect(await host.run('start', { OCF_RESKEY_disk_mode: 'replicated' })).toMatchObject({ code: 0 });
  const ranges = async () => (await host.journal()).filter((line) => line.includes('accept-generations'));
  await expect.poll(ranges, { timeout: 20_000 }).toHaveLength(1);
  await expect
    .poll(() => host.attribute('kemari-advice-vm1'), { timeout: 20_000 })
    .toContain('the VM copy owns');
  await host.setCib('protected');
  await expect.poll(ranges, { timeout: 20_000 }).toHaveLength(2);
});
