import {
  copyFile,
  cp,
  lstat,
  mkdir,
  mkdtemp,
  readFile,
  readlink,
  readdir,
  rm,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';

const packaging = fileURLToPath(new URL('../../packaging/', import.meta.url));

const FILES = ['kemari', 'kemari-engine', 'libkemari_qemu.so', 'resource-agent.dtd'];
const SCRIPTS = ['alert-agent.sh', 'install.sh', 'launcher.sh', 'libvirt-server.sh'];
const UNIT = 'kemari-witness.service';
const PAGES = ['ocf_kemari_vm.7', 'kemari.8'];

async function built(files: readonly string[]): Promise<{ install: string; destdir: string }> {
  const folder = await mkdtemp('/tmp/kemari-install-');
  onTestFinished(() => rm(folder, { recursive: true }));
  await mkdir(join(folder, 'packaging/witness'), { recursive: true });
  await mkdir(join(folder, 'dist'));
  for (const file of [...SCRIPTS, 'logrotate', `witness/${UNIT}`])
    await copyFile(join(packaging, file), join(folder, 'packaging', file));
  await cp(join(packaging, 'systemd'), join(folder, 'packaging/systemd'), { recursive: true });
  for (const file of files) await writeFile(join(folder, 'dist', file), '#!/bin/sh\n');
  return { install: join(folder, 'packaging', 'install.sh'), destdir: join(folder, 'root') };
}

test('installation is idempotent, and uninstalling removes all files', async () => {
  const { install, destdir } = await built([...FILES, ...PAGES]);
  const withoutManual = await execa('bash', [install, '--destdir', destdir]);
  expect(withoutManual.stderr).toContain('the manual was not installed');
  const manual = ['docs', 'ocf/examples'];
  for (const folder of manual)
    await cp(join(packaging, '..', folder), join(install, '../..', folder), { recursive: true });
  const methods = 'test/bench/README.md';
  await cp(join(packaging, '..', methods), join(install, '../..', methods));
  for (let time = 0; time < 2; time += 1) await execa('bash', [install, '--destdir', destdir]);
  expect((await lstat(join(destdir, 'usr/share/doc/kemari', methods))).isFile()).toBe(true);
  for (const folder of manual)
    expect(await readdir(join(destdir, 'usr/share/doc/kemari', folder), { recursive: true })).toEqual(
      await readdir(join(packaging, '..', folder), { recursive: true }),
    );
  expect((await readdir(join(destdir, 'usr/lib/kemari'))).sort()).toEqual(
    [...FILES, 'alert-agent', 'libvirt-server'].sort(),
  );
  expect((await lstat(join(destdir, 'usr/lib/kemari/kemari'))).mode & 0o777).toBe(0o755);
  for (const link of ['usr/sbin/kemari', 'usr/lib/ocf/resource.d/kemari/vm']) {
    expect(await readlink(join(destdir, link))).toBe('/usr/lib/kemari/kemari');
  }
  for (const page of PAGES)
    expect((await lstat(join(destdir, `usr/share/man/man${page.slice(-1)}`, page))).mode & 0o777).toBe(0o644);
  expect(await readdir(join(destdir, 'usr/lib/systemd/system'), { recursive: true })).toEqual([
    UNIT,
    'pacemaker.service.d',
    'pacemaker.service.d/kemari.conf',
  ]);
  const rotation = join(destdir, 'etc/logrotate.d/kemari');
  // logrotate(8) refuses a file that others may write to.
  expect((await lstat(rotation)).mode & 0o777).toBe(0o644);
  const rules = (await readFile(rotation, 'utf8')).split('\n').map((line) => line.trim());
  expect(rules).toEqual(expect.arrayContaining(['size 16M', 'rotate 4', 'copytruncate']));
  expect(rules).toContain('/var/log/kemari/*.log {');
  for (let time = 0; time < 2; time += 1) await execa('bash', [install, '--uninstall', '--destdir', destdir]);
  const { stdout } = await execa('find', [destdir, '-not', '-type', 'd']);
  expect(stdout).toBe('');
});

test('the library for Xen is installed and uninstalled with the unit ordering', async () => {
  const { install, destdir } = await built([...FILES, ...PAGES, 'libkemari_xen.so']);
  await cp(join(packaging, 'xen'), join(install, '../xen'), { recursive: true });
  const installed = async () => (await execa('find', [destdir, '-name', '*xen*', '-printf', '%P\n'])).stdout;
  await execa('bash', [install, '--destdir', destdir]);
  expect((await installed()).split('\n').sort()).toEqual([
    'usr/lib/kemari/libkemari_xen.so',
    'usr/lib/systemd/system/pacemaker.service.d/kemari-xen.conf',
  ]);
  await execa('bash', [install, '--uninstall', '--destdir', destdir]);
  expect(await installed()).toBe('');
});

test('--node installs a launcher that needs no PATH to Node.js, whatever its name', async () => {
  const { install, destdir } = await built([...FILES, ...PAGES, 'kemari-program.cjs']);
  await writeFile(join(install, '../../dist/kemari.cjs'), 'console.log(process.argv.slice(2).join("|"))');
  const node = join(destdir, "../it's a $node");
  await symlink(process.execPath, node);
  await execa('bash', [install, '--destdir', destdir, '--node', node]);
  const agent = join(destdir, '../vm');
  await symlink(join(destdir, 'usr/lib/kemari/kemari'), agent);
  for (const env of [{}, { PATH: '/nowhere' }])
    expect((await execa(agent, ['a b', 'c'], { extendEnv: false, env })).stdout).toBe('a b|c');
});

test('the license notices are installed, those of Node.js only with the single executable', async () => {
  const { install, destdir } = await built([...FILES, ...PAGES, 'kemari.cjs', 'kemari-program.cjs']);
  const run = (...options: string[]) => execa('bash', [install, '--destdir', destdir, ...options]);
  expect((await run()).stderr).toContain('the license notices were not installed');
  const notices = join(install, '../../dist/notices');
  await mkdir(notices);
  for (const file of ['nodejs.txt', 'npm.txt']) await writeFile(join(notices, file), '');
  const installed = () => readdir(join(destdir, 'usr/share/doc/kemari/notices'));
  await run();
  expect(await installed()).toEqual(['nodejs.txt', 'npm.txt']);
  await run('--node', process.execPath);
  expect(await installed()).toEqual(['npm.txt']);
});

test('a missing build output is reported', async () => {
  const { install, destdir } = await built(['kemari']);
  const result = await execa('bash', [install, '--destdir', destdir], { reject: false });
  expect(result.exitCode).toBe(1);
  expect(result.stderr).toBe("dist/kemari-engine does not exist: run 'npm run build' first");
});

test.each([`witness/${UNIT}`, 'monitoring/kemari-metrics.service'])(
  "%s starts a program that SELinux lets leave systemd's domain",
  async (unit) => {
    const text = await readFile(join(packaging, unit), 'utf8');
    expect(text.match(/^ExecStart=\S+ \S+/gm)).toEqual(['ExecStart=/usr/bin/env /usr/sbin/kemari']);
  },
);
