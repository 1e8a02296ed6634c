// `npm install -g` of the packed tarball and of a git URL.
import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { AGENT } from '../../lab/kemari/install.js';
import type { Place } from '../../lab/place.js';
import { PROJECT } from '../../lab/project.js';
import { clusterWith, failOver } from './failover.js';
import { CLEAN_ENV, VERSION, copySources, temporaryFolder } from './workspace.js';

/** The git URL compiles the engine. */
const BUILD_TIMEOUT_MS = 1_800_000;
/** npm's global prefix on the nodes. It is on the storage that they share. */
const PREFIX = '/srv/npm';

const run = execa({ env: CLEAN_ENV, extendEnv: false });

async function registerAgent(node: Place): Promise<void> {
  expect(await node.run([`${PREFIX}/bin/kemari`, '--version'])).toBe(VERSION);
  expect(await node.run([`${PREFIX}/bin/kemari`, '--help'])).toContain(' status ');
  await node.run([`${PREFIX}/bin/kemari-install-agent`]);
}

test('the tarball installs without a registry and fails a VM over', async () => {
  const folder = await temporaryFolder();
  // The suite has built dist/, and other tests are using it.
  await run('npm', ['pack', '--ignore-scripts', '--pack-destination', folder], { cwd: PROJECT });
  const guest = await clusterWith(async (node, lab) => {
    await cp(join(folder, `kemari-${VERSION}.tgz`), lab.onDisk(node.name, '/srv/kemari.tgz'));
    const settings = ['--offline', '--prefix', PREFIX, '--cache', '/tmp/npm'];
    await node.run([
      'env',
      `PATH=${CLEAN_ENV['PATH'] ?? ''}`,
      'npm',
      'install',
      '-g',
      ...settings,
      '/srv/kemari.tgz',
    ]);
    await registerAgent(node);
  });
  const node = guest.lab.node(await failOver(guest));

  await node.run([`${PREFIX}/bin/kemari-install-agent`, '--destdir', '/tmp/root']);
  await node.run(['test', '-L', `/tmp/root${AGENT}`]);
  await node.run([`${PREFIX}/bin/kemari-install-agent`, '--destdir', '/tmp/root', '--uninstall']);
  expect(await node.run(['find', '/tmp/root', '-not', '-type', 'd'])).toBe('');
});

test('a git URL builds, installs and fails a VM over', { timeout: BUILD_TIMEOUT_MS }, async () => {
  const folder = await temporaryFolder();
  const [repository, prefix] = [join(folder, 'repository'), join(folder, 'prefix')];
  await copySources(repository);
  const git = (...args: string[]) =>
    run('git', ['-c', 'user.name=test', '-c', 'user.email=test@kemari.invalid', ...args], {
      cwd: repository,
    });
  await git('init');
  await git('add', '.');
  await git('commit', '--message', 'Add the sources');
  // The nodes cannot reach a registry, so build outside the cluster and copy the prefix.
  const settings = ['--prefix', prefix, '--cache', join(folder, 'cache')];
  await run('npm', ['install', '-g', ...settings, `git+file://${repository}`], {
    cwd: folder,
    env: { ...CLEAN_ENV, CARGO_TARGET_DIR: join(PROJECT, 'cache/packages/target') },
  });
  const guest = await clusterWith(async (node, lab) => {
    if (node.name === lab.nodes[0]) await run('cp', ['-a', prefix, lab.onDisk(node.name, PREFIX)]);
    await registerAgent(node);
  });
  await failOver(guest);
});
