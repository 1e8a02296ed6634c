// Compares the checkpoint pause of virt-install's default devices with that of a q35 machine with one NIC and one disk.
// The load dirties as few pages as possible, so the devices have their largest share of the pause.
import { writeFile } from 'node:fs/promises';
import { SERVICE_PORT, measureRequests } from '../loads.js';
import { pausesOf } from '../report/checkpoints.js';
import { orderOf } from '../rounds.js';
import { ratios } from '../statistics.js';
import { SMALL, diskOf, type Machine } from '../testbed/machine.js';
import { Pair, type Window } from '../testbed/pair.js';
import type { StandaloneBenchmark } from './benchmark.js';

const DISK_BYTES = 2 ** 20;
const MACHINES = [
  { ...SMALL, image: 'guest-pc', name: 'minimal', number: 50, layout: 'minimal' },
  { ...SMALL, image: 'guest-pc', name: 'virtinst', number: 60, layout: 'virt-install' },
] satisfies Machine[];

export const layout: StandaloneBenchmark = {
  name: 'layout',
  title: "pause with virt-install's devices",
  on: 'nothing',
  isLong: true,
  async run(testbed, settings, results) {
    const guests: { name: string; pair: Pair; windows: Window[] }[] = [];
    try {
      for (const machine of MACHINES) {
        await writeFile(diskOf(testbed.run, machine, 'n1'), Buffer.alloc(DISK_BYTES));
        const pair = await Pair.boot(testbed, machine);
        guests.push({ name: machine.layout, pair, windows: [] });
        await pair.protect();
        results.accel = (await pair.primary.status()).accel;
      }
      for (let round = 0; round < settings.rounds; round += 1) {
        for (const { pair, windows } of orderOf(guests, round)) {
          const load = { address: pair.address, port: SERVICE_PORT, connections: 1, request: 'pages 0' };
          windows.push((await pair.during(() => measureRequests(testbed, settings, load))).window);
        }
      }
    } finally {
      for (const { pair } of guests) await pair.end();
    }
    for (const { name, windows } of guests) results.load(`q35, ${name} layout`, windows);
    const [minimal = [], full = []] = guests.map(({ windows }) =>
      windows.map((window) => pausesOf(window).whole.p50_ms),
    );
    results.over("pause, virt-install's layout against a minimal one", 'ms', full, minimal);
    results.figure('layout_pause_ratio', ratios(full, minimal).median);
  },
};
