// validate-all at level 10, against the installed QEMU.
import { truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { DEFAULT_EMULATOR } from '../../src/host/qemu.js';
import { Host } from '../fixtures/host.js';
import { domainText } from '../resolve/fixture.js';

async function validate(text: string) {
  const host = await Host.create();
  const disk = join(host.folder, 'disk.img');
  await writeFile(disk, '');
  await truncate(disk, 1 << 20);
  await writeFile(host.config, text.replace('/srv/kemari/vm2.img', disk));
  return await host.run('validate-all', { OCF_CHECK_LEVEL: '10' });
}

const plain = domainText('nic-e1000e');
const badFlag = plain.replace('</cpu>', "<feature policy='require' name='sse9'/></cpu>");

test.each([
  ["unknown machine type 'pc-q53-7.2'", domainText('machine-unknown'), 'q53', 'q35'],
  ["unknown CPU model 'Sk", domainText('cpu-unknown'), /[\w-]+<\/model>/, 'Skylake-Server</model>'],
  ["unknown CPU flag 'sse9'", badFlag, 'sse9', 'tsc_adjust'],
  ['no bridge br9', plain.replace('br0', 'br9'), 'br9', 'br0'],
  [
    '.iso (ENOENT)',
    domainText('cdrom-seed').replace("<boot dev='hd'/>", "<boot dev='cdrom'/>"),
    "<boot dev='cdrom'/>",
    "<boot dev='hd'/>",
  ],
  [
    '[emulator] /usr/libexec/qemu-kvm',
    domainText('emulator-rhel'),
    '/usr/libexec/qemu-kvm',
    DEFAULT_EMULATOR,
  ],
])('level 10 reports "%s", and passes after the remedy', async (expected, text, wrong, right) => {
  const { code, reason = '' } = await validate(text);
  expect([code, reason]).toEqual([5, expect.stringContaining(expected)]);
  // Pacemaker truncates a longer reason.
  expect(reason.length).toBeLessThanOrEqual(128);
  expect(await validate(text.replace(wrong, right))).toMatchObject({ code: 0, reason: undefined });
});

test('level 10 reports a CPU flag and a bridge in one run', async () => {
  expect((await validate(badFlag.replace('br0', 'br9'))).reason).toMatch(/sse9.*br9/);
});

test.each(['windows', 'leftovers', 'cpu-host-model'])('level 10 accepts the CPU of %s', async (name) => {
  expect(await validate(domainText(name))).toMatchObject({ code: 0, reason: undefined });
});
