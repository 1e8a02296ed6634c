// Compares the checkpoint pause of a 1 GiB guest with that of a 128 MiB guest under the same load. Both use the tracker
// of Linux 6.1, which cannot ask the kernel for dirty pages.
import { SMALL, type Machine } from '../testbed/machine.js';
import type { StandaloneBenchmark } from './benchmark.js';
import { comparePauses } from './compare-pauses.js';

const BASE = { ...SMALL, tracker: 'userfaultfd' } satisfies Machine;

export const ramSize: StandaloneBenchmark = {
  name: 'ram-size',
  title: 'pause by RAM size with tracker=userfaultfd',
  on: 'nothing',
  isLong: true,
  async run(testbed, settings, results) {
    const ratio = await comparePauses(
      'pause, 1 GiB against 128 MiB',
      [
        { label: '128 MiB, userfaultfd', machine: { ...BASE, name: 'ram128', number: 70, memory_mib: 128 } },
        { label: '1 GiB, userfaultfd', machine: { ...BASE, name: 'ram1024', number: 80, memory_mib: 1024 } },
      ],
      ...[testbed, settings, results],
    );
    results.figure('ram_size_pause_ratio', ratio);
  },
};
