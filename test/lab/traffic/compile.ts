// Compiles the C programs of this folder into a cluster's run directory.
import { join } from 'node:path';
import { execa } from 'execa';
import type { Lab } from '../lab.js';
import { PROJECT } from '../project.js';

const compilations = new Map<string, Promise<unknown>>();

/** Compiles NAME.c once for each cluster, and returns the program's path. */
export async function compiled(lab: Lab, name: 'traffic' | 'capture'): Promise<string> {
  const program = join(lab.run, name);
  const source = join(PROJECT, `test/lab/traffic/${name}.c`);
  const done = compilations.get(program) ?? execa('gcc', ['-std=gnu11', '-O2', '-o', program, source]);
  compilations.set(program, done);
  await done;
  return program;
}
