// Runs power-cut.ts in dom0 of the Xen host VM. Vitest itself would take minutes to start there.
import { join } from 'node:path';
import { build } from 'esbuild';
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { inXenHostVm } from '../../host-vm/xen/xen.js';
import { PROJECT } from '../../lab/project.js';
import { VERSION } from '../packages/workspace.js';

const TIMEOUT_S = 5400;
/** Makes the emulated CPU seem fast enough for the default timeouts of Corosync, Pacemaker and Kemari. */
const SLOWDOWN = 8;

/** One file loads much faster over 9P than the modules of the npm packages. */
async function bundle(): Promise<string> {
  const outfile = join(PROJECT, 'cache/xen/power-cut.mjs');
  await build({
    entryPoints: [join(PROJECT, 'test/scenarios/xen/power-cut.ts')],
    ...{ outfile, bundle: true, platform: 'node', target: 'node20', format: 'esm', external: ['esbuild'] },
    banner: { js: "const require = (await import('node:module')).createRequire(import.meta.url);" },
  });
  return outfile;
}

/** Builds kemari and kemari-xen for dom0's libraries, and returns their paths. */
async function buildPackages(): Promise<string[]> {
  for (const script of ['package.sh', 'package-xen.sh'])
    await execa('bash', ['test/host-vm/xen/chroot.sh', 'bash', `packaging/build/${script}`, 'deb'], {
      cwd: PROJECT,
    });
  return ['kemari', 'kemari-xen'].map((name) => join(PROJECT, `dist/${name}_${VERSION}_amd64.deb`));
}

test(
  'a guest on Xen keeps its connection, its writes and its timers through a power failure, and is protected again',
  { timeout: (TIMEOUT_S + 60) * 1000 },
  async () => {
    const options = ['--memory', '3584', '--slowdown', String(SLOWDOWN), '--timeout', String(TIMEOUT_S)];
    const [file = '', ...args] = inXenHostVm(['node', await bundle(), ...(await buildPackages())], options);
    const { stdout } = await execa(file, args, { cwd: PROJECT, stderr: 'inherit' });
    expect(JSON.parse(stdout)).toEqual({
      accel: 'xen',
      suspend: 'transparent',
      fenced: true,
      cold_boots: 1,
      hot_promotions: 1,
      sleep: 'awake',
      doctor: ['Xen: good', 'Xen memory: good'],
      domains_after_power_cut: { primary: 0, secondary: 1 },
      domains_at_end: { primary: 1, secondary: 1 },
    });
  },
);
