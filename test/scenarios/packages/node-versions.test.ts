// Builds and runs the agent on conda-forge's Node.js, which links libnode.
import { existsSync } from 'node:fs';
import { cp, readFile, readdir, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { PROJECT } from '../../lab/project.js';
import { clusterWith, failOver } from './failover.js';
import { CLEAN_ENV, VERSION, copySources, temporaryFolder } from './workspace.js';

const hasMicromamba = !(await execa('micromamba', ['--version'], { reject: false })).failed;

/** Returns the prefix of a Node.js installation in cache/. */
async function installNode(major: number): Promise<string> {
  const prefix = join(PROJECT, `cache/packages/node-${major}`);
  const channel = ['--override-channels', '--channel', 'conda-forge'];
  if (!existsSync(join(prefix, 'bin/node')))
    await execa('micromamba', ['create', '--yes', '--prefix', prefix, ...channel, `nodejs=${major}`]);
  return prefix;
}

test.for([22, 24])('a build on Node.js %i fails a VM over', async (major, context) => {
  context.skip(!hasMicromamba, 'micromamba is not installed, so other Node.js versions are unavailable');
  const prefix = await installNode(major);
  const node = join(prefix, 'bin/node');
  const tree = join(await temporaryFolder(), 'kemari');
  await copySources(tree);
  await symlink(join(PROJECT, 'node_modules'), join(tree, 'node_modules'));
  const env = { ...CLEAN_ENV, PATH: `${prefix}/bin:${CLEAN_ENV['PATH'] ?? ''}` };
  await execa('npm', ['run', 'build:ts'], { cwd: tree, env, extendEnv: false });
  expect(await readFile(join(tree, 'dist/node-path'), 'utf8')).toBe(`${node}\n`);
  const { all } = await execa(join(tree, 'dist/kemari'), ['--version'], { all: true });
  expect(all).toBe(VERSION);
  // The engine does not depend on Node.js.
  for (const file of await readdir(join(PROJECT, 'dist')))
    if (/^kemari-engine$|\.so$/.test(file)) await cp(join(PROJECT, 'dist', file), join(tree, 'dist', file));

  const guest = await clusterWith(async (host, lab) => {
    // The nodes have their own /tmp, which may hide both directories.
    if (host.name === lab.nodes[0]) {
      await execa('cp', ['-a', tree, lab.onDisk(host.name, '/srv/kemari')]);
      await execa('cp', ['-a', prefix, lab.onDisk(host.name, '/srv/node')]);
    }
    await host.run(['bash', '/srv/kemari/packaging/install.sh', '--node', '/srv/node/bin/node']);
  });
  await failOver(guest);
  for (const line of (await guest.supervisorLogs()).trim().split('\n')) expect(line).toMatch(/^\{.*\}$/);
});
