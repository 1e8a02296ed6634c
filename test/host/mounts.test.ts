import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { expect, onTestFinished, test } from 'vitest';
import { resolveMountPoints } from '../../src/host/mounts.js';

test.each(['', '/', '//'])('a mounted directory with the suffix "%s" is not resolved', async (suffix) => {
  const folder = await mkdtemp('/tmp/kemari-mounts-');
  onTestFinished(() => rm(folder, { recursive: true }));
  const link = `${folder}/link`;
  await mkdir(`${folder}/target`);
  // The result shows whether the link was followed.
  await symlink('target', link);
  expect(await resolveMountPoints([link + suffix, 'none'], [link])).toEqual([link]);
  expect(await resolveMountPoints([link + suffix], [])).toEqual([`${folder}/target`]);
});
