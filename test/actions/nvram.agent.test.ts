import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Host } from '../fixtures/host.js';

const TEMPLATE = Buffer.alloc(4096, 'template');

async function uefiHost(): Promise<{ host: Host; path: string }> {
  const host = await Host.create();
  const [path, template] = [join(host.folder, 'nvram/vm1_VARS.fd'), join(host.folder, 'VARS.fd')];
  await writeFile(template, TEMPLATE);
  const xml = await readFile(host.config, 'utf8');
  await writeFile(host.config, xml.replace('</os>', `<nvram template='${template}'>${path}</nvram></os>`));
  return { host, path };
}

test('a probe reports a missing NVRAM file without creating it', async () => {
  const { host, path } = await uefiHost();
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
  await host.awaitStatePublisher();
  expect(await host.attribute('kemari-vm1-disk')).toBe('0:-:none:stopped:template,999999999999999,0');
  expect(existsSync(path)).toBe(false);
});

test('a node with the template boots only if the peer has no variables', async () => {
  const { host, path } = await uefiHost();
  await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary:boot-entries,100,ab');
  expect(await host.run('start')).toMatchObject({ code: 0 });
  expect(await readFile(path)).toEqual(TEMPLATE);
  const disk = { bus: 'pflash', source: { path }, marks: join(host.paths.state_dir, 'nvram.marks') };
  expect(JSON.parse(await readFile(host.paths.spec, 'utf8'))).toMatchObject({ machine: { disks: [disk] } });
  expect((await host.run('promote')).reason).toMatch(/^n2 has newer UEFI variables.*enable it$/);
  expect(await host.attribute('master-vm1')).toBe('-INFINITY');

  await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary:template,0,0');
  expect(await host.run('promote')).toMatchObject({ code: 0 });
});

test('a shared NVRAM file has no bitmap and does not restrict the boot', async () => {
  const { host } = await uefiHost();
  const env = { OCF_RESKEY_disk_mode: 'nvram:shared' };
  expect(await host.run('start', env)).toMatchObject({ code: 0 });
  const disk = { bus: 'pflash', marks: null };
  expect(JSON.parse(await readFile(host.paths.spec, 'utf8'))).toMatchObject({ machine: { disks: [disk] } });
  expect(await host.run('promote', env)).toMatchObject({ code: 0 });
});
