// Compares the checkpoint pause with its floor: only stop, save and cont, with the same guest, load and QEMU monitor.
// Each request dirties a given number of pages, and its reply triggers one checkpoint.
import { SERVICE_PORT, measureRequests } from '../loads.js';
import { pauseRow, type Pauses } from '../report/checkpoints.js';
import type { Window } from '../testbed/pair.js';
import { SMALL } from '../testbed/machine.js';
import { floorOf } from '../testbed/native.js';
import type { GuestBenchmark } from './benchmark.js';

/** Dirty pages per checkpoint. Leaves a margin below 64, because the reply itself dirties a varying number. */
const FEW = 52;
const MANY = 2500;

export const pause: GuestBenchmark = {
  name: 'pause',
  title: 'checkpoint pause by phase, and its floor',
  on: 'small',
  async run({ testbed, pair }, settings, results) {
    const asking = (address: string, pages: number) => () =>
      measureRequests(testbed, settings, {
        address,
        port: SERVICE_PORT,
        connections: 1,
        request: `pages ${pages}`,
      });
    const answering = async (pages: number): Promise<Window> =>
      (await pair.during(asking(pair.address, pages))).window;
    // The pages that a reply alone dirties.
    const own = (await answering(0)).status.dirty_pages?.p50 ?? 0;
    const more = (pages: number): number => Math.max(0, pages - own);
    const floors: Pauses[] = [];
    const few: Window[] = [];
    const many: Window[] = [];
    const floor = await floorOf(testbed, SMALL);
    try {
      for (let round = 0; round < settings.rounds; round += 1) {
        floors.push(await floor.during(asking(floor.address, more(FEW))));
        few.push(await answering(more(FEW)));
        many.push(await answering(more(MANY)));
      }
    } finally {
      await floor.end();
    }
    const least = pauseRow('floor: stop, save, cont', floors);
    results.pauses.push(least);
    results.figure('floor_p50_ms', least.whole.p50_ms);
    const small = results.load('replies, 64 pages', few);
    results.figure('pause_64_p50_ms', small.pause.whole.p50_ms);
    results.figure('encode_ratio', small.checkpoint.encode_ratio);
    const large = results.load('replies, 2,500 pages', many);
    results.figure('pause_2500_p50_ms', large.pause.whole.p50_ms);
  },
};
