// Temporary directories and copies of the checkout for the package tests.
import { cp, mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { onTestFinished } from 'vitest';
import { PROJECT } from '../../lab/project.js';

export const { version: VERSION } = JSON.parse(await readFile(join(PROJECT, 'package.json'), 'utf8')) as {
  version: string;
};

/** The environment without the settings that an enclosing `npm run` exports. */
export const CLEAN_ENV = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^npm_(?!config_registry$)/.test(name)),
);

export async function temporaryFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-package-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  return folder;
}

/** Copies the source files, including uncommitted ones, to the new directory `target`. */
export async function copySources(target: string): Promise<void> {
  const listing = ['ls-files', '--cached', '--others', '--exclude-standard'];
  const { stdout: files } = await execa('git', listing, { cwd: PROJECT, lines: true });
  await mkdir(target);
  for (const file of files.filter((one) => existsSync(join(PROJECT, one))))
    await cp(join(PROJECT, file), join(target, file), { verbatimSymlinks: true });
}
