// The checkpoint pause of a busy guest whose device state exceeds 128 KiB, compared with only stop, save and cont.
import { writeFile } from 'node:fs/promises';
import { sendCommands } from '../loads.js';
import type { StandaloneBenchmark } from '../measures/benchmark.js';
import { pauseRow, pausesOf, type Pauses } from '../report/checkpoints.js';
import { ratios } from '../statistics.js';
import { SMALL, diskOf, floorVariant, type Machine } from '../testbed/machine.js';
import { floorOf } from '../testbed/native.js';
import type { Window } from '../testbed/pair.js';
import { withPair } from './guests.js';

const WINDOWS: Machine = { ...SMALL, image: 'guest-pc', name: 'windows', number: 50, layout: 'windows' };
const PAGES_PER_SECOND = 25_000;
/** The floor pauses only for output, so both guests answer a request at the rate of the default epoch_age. */
const REQUEST_INTERVAL_MS = 100;
const REQUESTS = 20;

export const largeState: StandaloneBenchmark = {
  name: 'large-state',
  title: 'pause with a Windows layout and 25,000 dirty pages per second',
  on: 'nothing',
  async run(testbed, settings, results) {
    for (const machine of [WINDOWS, floorVariant(WINDOWS)])
      await writeFile(diskOf(testbed.run, machine, 'n1'), Buffer.alloc(2 ** 20));
    const requests = Array.from({ length: REQUESTS }, () => [
      `sleep:${REQUEST_INTERVAL_MS}`,
      'pages 0',
    ]).flat();
    const whileBusy = async <T>(
      address: string,
      during: (load: () => Promise<unknown>) => Promise<T>,
    ): Promise<T> => {
      await sendCommands(testbed, address, [`dirty ${PAGES_PER_SECOND}`, `sleep:${settings.warm_up_ms}`]);
      const found = await during(() => sendCommands(testbed, address, requests));
      await sendCommands(testbed, address, ['dirty 0']);
      return found;
    };
    const floors: Pauses[] = [];
    const windows: Window[] = [];
    await withPair(testbed, WINDOWS, results, async (pair) => {
      await pair.protect();
      const floor = await floorOf(testbed, WINDOWS);
      try {
        for (let round = 0; round < settings.rounds; round += 1) {
          floors.push(await whileBusy(floor.address, floor.during));
          windows.push((await whileBusy(pair.address, (load) => pair.during(load))).window);
        }
      } finally {
        await floor.end();
      }
    });
    results.pauses.push(pauseRow('Windows layout, floor', floors));
    results.load('Windows layout', windows);
    const [ours = [], least = []] = [windows.map(pausesOf), floors].map((all) =>
      all.map(({ whole }) => whole.p50_ms),
    );
    results.over('pause with a Windows layout, against its floor', 'ms', ours, least);
    results.figure('large_state_pause_ratio', ratios(ours, least).median);
  },
};
