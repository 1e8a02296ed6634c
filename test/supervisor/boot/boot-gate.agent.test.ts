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
