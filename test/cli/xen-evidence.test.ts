import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { inspectXenVm } from '../../src/cli/xen-evidence.js';
import { FILE, fixture } from '../domain/domains.js';
import { readDomain } from '../fixtures/read-domain.js';

test('doctor finds the guest in the files of xendomains and of libvirt', async () => {
  const root = await mkdtemp(join(tmpdir(), 'kemari-xen-'));
  vi.stubEnv('KEMARI_XEN_ROOT', root);
  vi.stubEnv('KEMARI_LIB_DIR', root);
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await rm(root, { recursive: true });
  });
  const xml = fixture('xen/from-native.xml');
  const inspect = () => inspectXenVm('vm1', readDomain(xml, FILE), undefined);
  for (const folder of ['etc/xen/auto', 'etc/libvirt/libxl'])
    await mkdir(join(root, folder), { recursive: true });
  await writeFile(join(root, 'etc/xen/auto/other.cfg'), '# name = "mail"\nname = "mail2"\n');
  expect(await inspect()).toMatchObject({ autostart_file: undefined, libvirt: undefined });

  await writeFile(join(root, 'etc/xen/mail.cfg'), "type = 'hvm'\n  name='mail' # the server\n");
  await symlink('../mail.cfg', join(root, 'etc/xen/auto/20-mail'));
  await writeFile(join(root, 'etc/libvirt/libxl/mail.xml'), xml);
  expect(await inspect()).toMatchObject({
    autostart_file: '/etc/xen/auto/20-mail',
    libvirt: { name: 'mail', autostarts: false },
    problems: expect.arrayContaining([expect.stringContaining('not a Xen dom0')]) as string[],
  });
});
