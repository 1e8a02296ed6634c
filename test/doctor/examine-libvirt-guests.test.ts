import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { withAlias } from '../../src/cli/setup-virsh.js';
import { examineLibvirtGuests } from '../../src/doctor/examine-libvirt-guests.js';
import { readGuestsService } from '../../src/host/libvirt-guests.js';

const [CLIENT, DEBIAN] = ['/etc/libvirt/libvirt.conf', '/etc/default/libvirt-guests'];
const ENABLED = { '/etc/systemd/system/multi-user.target.wants/libvirt-guests.service': '' };
const DEFAULT = { [CLIENT]: withAlias('uri_default = "kemari"\n') };
const SSH = 'qemu+ssh://root@n1/system?netcat=/usr/lib/kemari/libvirt-server';

async function findings(files: Readonly<Record<string, string>>) {
  const root = await mkdtemp(join(tmpdir(), 'kemari-guests-'));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), text);
  }
  return examineLibvirtGuests('n1', await readGuestsService(root));
}

test.for([
  ['the default URI', { ...DEFAULT, [DEBIAN]: '#URIS=default\n' }, 'weak', DEBIAN],
  ['a listed alias', { [CLIENT]: withAlias(''), [DEBIAN]: 'URIS="default kemari"\n' }, 'weak', DEBIAN],
  ['an SSH URI', { [CLIENT]: `uri_default = "${SSH}"` }, 'bad', DEBIAN],
  [
    'the default URI on RHEL',
    { ...DEFAULT, '/etc/sysconfig/network': '' },
    'weak',
    '/etc/sysconfig/libvirt-guests',
  ],
] as const)('%s is reported until the remedy is followed', async ([, given, verdict, file]) => {
  const files: Record<string, string> = { ...ENABLED, ...given };
  expect(await findings(files)).toMatchObject([{ verdict, remedy: `set URIS=qemu:///system in ${file}` }]);
  expect(await findings({ ...files, [file]: `${files[file] ?? ''}URIS=qemu:///system\n` })).toEqual([]);
});

test('a disabled service and an unused alias are not reported', async () => {
  expect(await findings(DEFAULT)).toEqual([]);
  expect(await findings({ ...ENABLED, [CLIENT]: withAlias('#uri_default = "kemari"\n') })).toEqual([]);
});
