// The .deb and .rpm that `npm run package` makes from dist/.
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { execa } from 'execa';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { WitnessClient } from '../../../src/witness/client.js';
import { readWitnessKey } from '../../../src/witness/key.js';
import { AGENT, SYNC_KEY } from '../../lab/kemari/install.js';
import { PROJECT } from '../../lab/project.js';
import { clusterWith, failOver } from './failover.js';
import { VERSION, temporaryFolder } from './workspace.js';

const DEB = `dist/kemari_${VERSION}_amd64.deb`;
const RPM = `dist/kemari-${VERSION}-1.x86_64.rpm`;
const WITNESS_DEB = DEB.replace('kemari', 'kemari-witness');
const WITNESS_RPM = RPM.replace('kemari', 'kemari-witness');
const WITNESS_UNIT = '/usr/lib/systemd/system/kemari-witness.service';
/** The RPM database of a Debian node knows none of the dependencies. */
const RPM_TOOL = ['rpm', '--dbpath', '/var/lib/rpm', '--nodeps'];
const PACKAGES = [
  {
    name: '.deb',
    install: ['dpkg', '--install', `/run/project/${DEB}`],
    again: [],
    remove: ['dpkg', '--purge'],
  },
  {
    name: '.rpm',
    install: [...RPM_TOOL, '--upgrade', `/run/project/${RPM}`],
    again: ['--replacepkgs'],
    remove: [...RPM_TOOL, '--erase'],
  },
];
const run = execa({ cwd: PROJECT, all: true });

beforeAll(async () => {
  await run('bash', ['packaging/build/package.sh']);
});

test('lintian reports nothing', async () => {
  const { all, exitCode } = await run(
    'lintian',
    ['--allow-root', '--fail-on', 'error,warning', DEB, WITNESS_DEB],
    {
      reject: false,
    },
  );
  expect({ all, exitCode }).toEqual({ all: '', exitCode: 0 });
});

test('rpmlint reports nothing', async () => {
  const settings = ['--rpmlintrc', join(PROJECT, 'packaging/rpm/kemari.rpmlintrc')];
  const { all } = await run('rpmlint', [...settings, RPM, WITNESS_RPM], { reject: false });
  expect(all).toMatch(/2 packages and 0 specfiles checked; 0 errors, 0 warnings/);
});

test('both packages contain the same programs, pages and settings, and require the cluster stack', async () => {
  const inDeb = (await run('dpkg-deb', ['--contents', DEB])).stdout;
  const inRpm = (await run('rpm', ['--query', '--package', '--list', RPM])).stdout;
  for (const file of [
    AGENT,
    '/usr/sbin/kemari',
    '/usr/lib/kemari/kemari-engine',
    '/usr/share/man/man8/kemari.8.gz',
    '/usr/share/man/man7/ocf_kemari_vm.7.gz',
    '/usr/share/bash-completion/completions/kemari',
    '/usr/share/doc/kemari/docs/README.md',
    '/usr/share/doc/kemari/docs/troubleshooting.md',
    '/usr/share/doc/kemari/docs/reference/messages.md',
    '/usr/share/doc/kemari/test/bench/README.md',
    '/usr/share/doc/kemari/notices/crates.txt',
    '/usr/share/doc/kemari/notices/npm.txt',
    '/etc/logrotate.d/kemari',
    WITNESS_UNIT,
    '/usr/lib/systemd/system/pacemaker.service.d/kemari.conf',
  ])
    for (const listing of [inDeb, inRpm]) expect(listing).toContain(file);
  const depends = (await run('dpkg-deb', ['--field', DEB, 'Depends'])).stdout;
  const requires = (await run('rpm', ['--query', '--package', '--requires', RPM])).stdout;
  for (const name of ['libc', 'pacemaker', 'corosync', 'qemu'])
    for (const list of [depends, requires]) expect(list).toContain(name);
  for (const text of [depends, requires, inDeb, inRpm]) expect(text).not.toMatch(/libxen|libkemari_xen/);
});

test.for(PACKAGES)(
  'the $name fails a VM over, and can be reinstalled while the guest runs',
  async ({ install, again }) => {
    const guest = await clusterWith(async (node) => {
      await node.run(install);
    });
    const survivor = await failOver(guest);
    const { qemu_pid } = await guest.engine(survivor);
    await guest.lab.node(survivor).run([...install, ...again]);
    expect(await guest.engine(survivor)).toMatchObject({ qemu_pid });
  },
);

test.for(PACKAGES)('removing the $name keeps the key and the state', async ({ install, remove }) => {
  const { lab } = await clusterWith(async (node) => {
    await node.run(install);
  });
  const node = lab.node('n1');
  const state = '/var/lib/kemari/vm1/state.json';
  await node.run(['install', '-D', '/etc/hostname', state]);
  const checksums = await node.run(['sha256sum', SYNC_KEY, state]);
  await node.run([...remove, 'kemari']);
  expect(await node.run(['sha256sum', SYNC_KEY, state])).toBe(checksums);
  expect(await node.run(['find', '/usr/lib', '/usr/sbin', '-maxdepth', '3', '-name', 'kemari*'])).toBe('');
});

test('kemari-witness requires neither QEMU nor the cluster stack', async () => {
  const depends = await run('dpkg-deb', ['--field', WITNESS_DEB, 'Depends', 'Recommends']);
  const requires = await run('rpm', ['--query', '--package', '--requires', WITNESS_RPM]);
  for (const { stdout } of [depends, requires]) {
    expect(stdout).toMatch(/libc|node/);
    expect(stdout).not.toMatch(/kemari|pacemaker|corosync|qemu/);
  }
});

test.for([
  {
    files: [WITNESS_DEB, DEB],
    tool: (root: string) => [
      'dpkg',
      `--root=${root}`,
      '--log=/dev/null',
      '--force-depends,script-chrootless',
    ],
    install: ['--install'],
    remove: '--purge',
  },
  {
    files: [WITNESS_RPM, RPM],
    tool: (root: string) => ['rpm', `--root=${root}`, '--nodeps', '--noscripts'],
    install: ['--upgrade', '--replacepkgs'],
    remove: '--erase',
  },
] as const)(
  '$files.0 runs a witness alone, and leaves the package kemari intact',
  async ({ files, tool, install, remove }) => {
    const root = await temporaryFolder();
    const [program = '', ...options] = tool(root);
    const [kemari, key] = [join(root, 'usr/sbin/kemari'), join(root, 'witness.key')];
    await run(program, [...options, ...install, files[0]]);
    await run(kemari, ['keygen', '--witness', key]);
    const child = run(kemari, ['witness', '--listen', '127.0.0.1', '--port', '0', '--key', key], {
      reject: false,
    });
    onTestFinished(() => void child.kill());
    const [line] = (await once(createInterface(child.stderr), 'line')) as [string];
    const { port } = JSON.parse(line) as { port: number };
    expect(await new WitnessClient().ping({ address: '127.0.0.1', port }, await readWitnessKey(key))).toBe(
      true,
    );

    for (const file of [files[1], files[0]]) await run(program, [...options, ...install, file]);
    await run(program, [...options, remove, 'kemari-witness']);
    for (const file of [AGENT, WITNESS_UNIT, '/usr/sbin/kemari'])
      expect(existsSync(join(root, file)), file).toBe(true);
  },
);
