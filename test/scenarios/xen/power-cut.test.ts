// Runs power-cut.ts in dom0 of the Xen host VM.
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { TEST_TIMEOUT_MS, runPowerCut } from '../../host-vm/program.js';
import { PROJECT } from '../../lab/project.js';
import { VERSION } from '../packages/workspace.js';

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
  { timeout: TEST_TIMEOUT_MS },
  async () => {
    expect(await runPowerCut('xen', 'xen', await buildPackages())).toEqual({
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
