// Runs a suite's power-cut.ts in a host VM that has Pacemaker.
import { join } from 'node:path';
import { build } from 'esbuild';
import { execa } from 'execa';
import { PROJECT } from '../lab/project.js';
import { inHostVm } from './host-vm.js';

const TIMEOUT_S = 5400;
export const TEST_TIMEOUT_MS = (TIMEOUT_S + 60) * 1000;
/** Makes the emulated CPU seem fast enough for the default timeouts of Corosync, Pacemaker and Kemari. */
const SLOWDOWN = 8;

/** One file loads much faster over 9P than the modules of the npm packages. */
async function bundle(suite: string): Promise<string> {
  const outfile = join(PROJECT, 'cache', suite, 'power-cut.mjs');
  await build({
    entryPoints: [join(PROJECT, 'test/scenarios', suite, 'power-cut.ts')],
    ...{ outfile, bundle: true, platform: 'node', target: 'node20', format: 'esm', external: ['esbuild'] },
    banner: { js: "const require = (await import('node:module')).createRequire(import.meta.url);" },
  });
  return outfile;
}

/** Returns the JSON that the program prints. */
export async function runPowerCut(
  suite: string,
  kernel: 'xen' | 'cluster',
  words: readonly string[] = [],
): Promise<unknown> {
  const options = [
    '--kernel',
    kernel,
    '--memory',
    '3584',
    '--slowdown',
    String(SLOWDOWN),
    '--timeout',
    String(TIMEOUT_S),
  ];
  const [file = '', ...args] = inHostVm(['node', await bundle(suite), ...words], options);
  return JSON.parse((await execa(file, args, { cwd: PROJECT, stderr: 'inherit' })).stdout);
}
