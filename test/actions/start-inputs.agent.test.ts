// The supervisor skips `kemari check-start` while the listed files are unchanged, so the list must be complete.
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { takeStartInputs } from '../../src/state/start-inputs.js';
import { Host } from '../fixtures/host.js';

const RECORDER = fileURLToPath(new URL('../fixtures/record-file-access.mjs', import.meta.url));

test('a passed check lists every file that it has read', async () => {
  const host = await Host.create();
  const [disk = '', base = '', medium = '', script = ''] = ['disk', 'base', 'iso', 'script'].map((name) =>
    join(host.folder, name),
  );
  for (const file of [disk, base, medium, script])
    await writeFile(file, Buffer.alloc(1 << 20), { mode: 0o755 });
  await host.writeDomain({
    console_log: join(host.folder, 'lib', 'console'),
    devices: `<disk type='file' device='disk'><source file='${disk}'/><target dev='vda' bus='virtio'/></disk>
      <disk type='file' device='disk'><source file='${base}'/><target dev='vdb' bus='virtio'/><readonly/></disk>
      <disk type='file' device='cdrom'><source file='${medium}'/><target dev='hdc' bus='ide'/></disk>
      <video><model type='vga'/></video>`,
  });
  expect(await host.run('start', { OCF_RESKEY_monitor_scripts: script })).toMatchObject({ code: 0 });
  const { stdout, stderr } = await host.run('check-start vm1', { NODE_OPTIONS: `--import ${RECORDER}` });
  expect(stdout).toBe('');
  const { files = [], written = [] } = (await takeStartInputs(host.paths)) ?? {};
  expect(written).toEqual([disk, base, join(host.folder, 'lib'), '/dev/kvm', '/proc/sys/net/ipv4/conf/br0']);
  const accessed = new Set([...stderr.matchAll(/^accessed (.*)$/gm)].map(([, path = '']) => path));
  expect([...accessed]).toEqual(expect.arrayContaining([host.config, script, disk]));
  // The check keeps its own results in two files. state.json only selects the words of an error. The CPU stays the same.
  const { run_dir, state } = host.paths;
  const known = [
    ...files,
    ...written,
    state,
    `${run_dir}/host-checked`,
    `${run_dir}/capacity-checked`,
    '/proc/cpuinfo',
  ];
  expect([...accessed].filter((path) => !known.includes(path))).toEqual([]);
});

test('a check that depends on the settings of a bridge lists no files', async () => {
  const host = await Host.create();
  await host.run('start');
  const link = '[{"ifname":"br0","linkinfo":{"info_data":{"vlan_filtering":1}}}]';
  await writeFile(join(host.folder, 'bin', 'ip'), `#!/bin/sh\necho '${link}'\n`);
  const xml = await readFile(host.config, 'utf8');
  await writeFile(host.config, xml.replace('</interface>', "<vlan><tag id='7'/></vlan></interface>"));
  expect(await host.run('check-start vm1')).toMatchObject({ code: 0, stdout: '' });
  expect(await takeStartInputs(host.paths)).toBeUndefined();
});
