// The load generators are written in C to minimize measurement overhead.
import { copyFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { execa } from 'execa';
import { PROJECT } from '../../lab/project.js';

/**
 * Compiles a load generator into `folder` and returns its path. The host VM has no compiler and copies it instead.
 * @param program the source file without `.c`, relative to test/bench/load
 */
export async function compile(
  program: string,
  folder: string,
  options: readonly string[] = [],
): Promise<string> {
  const source = join(PROJECT, `test/bench/load/${program}.c`);
  const outfile = join(folder, basename(program));
  const prebuilt = process.env['KEMARI_BENCH_PROGRAMS'];
  if (prebuilt !== undefined) await copyFile(join(prebuilt, program), outfile);
  else
    await execa('gcc', [
      '-std=gnu11',
      '-O2',
      '-Wall',
      '-Wextra',
      '-Werror',
      ...options,
      '-o',
      outfile,
      source,
    ]);
  return outfile;
}
