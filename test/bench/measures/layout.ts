// Compares the checkpoint pause of virt-install's default devices with that of a q35 machine with one NIC and one disk.
// The load dirties as few pages as possible, so the devices have their largest share of the pause.
import { writeFile } from 'node:fs/promises';
import { SMALL, diskOf, type Machine } from '../testbed/machine.js';
import type { StandaloneBenchmark } from './benchmark.js';
import { comparePauses } from './compare-pauses.js';

const DISK_BYTES = 2 ** 20;
const MINIMAL: Machine = { ...SMALL, image: 'guest-pc', name: 'minimal', number: 50, layout: 'minimal' };
const FULL: Machine = { ...SMALL, image: 'guest-pc', name: 'virtinst', number: 60, layout: 'virt-install' };

export const layout: StandaloneBenchmark = {
  name: 'layout',
  title: "pause with virt-install's devices",
  on: 'nothing',
  isLong: true,
  async run(testbed, settings, results) {
    for (const machine of [MINIMAL, FULL])
      await writeFile(diskOf(testbed.run, machine, 'n1'), Buffer.alloc(DISK_BYTES));
    const ratio = await comparePauses(
      "pause, virt-install's layout against a minimal one",
      [
        { label: 'q35, minimal layout', machine: MINIMAL },
        { label: 'q35, virt-install layout', machine: FULL },
      ],
      ...[testbed, settings, results],
    );
    results.figure('layout_pause_ratio', ratio);
  },
};
