// Kills the primary of a busy guest. Measures the time from the promote command to the guest's first new packet and to
// its first ping reply.
import type { Writable } from 'node:stream';
import * as v from 'valibot';
import { waitFor } from '../../lab/wait-for.js';
import { ECHO_PORT } from '../loads.js';
import type { Pair } from '../testbed/pair.js';
import { LineReader } from '../testbed/line-reader.js';
import type { Testbed } from '../testbed/testbed.js';
import { repeated, type GuestBenchmark } from './benchmark.js';

const seen = v.object({ frames_us: v.array(v.number()), answered_at_us: v.number() });
type Seen = v.InferOutput<typeof seen>;
/** Exceeds every timeout in a round. */
const LOAD_MS = 600_000;
/** Far more checkpoints than an idle guest takes while the load starts. */
const FLOWING_CHECKPOINTS = 200;

/** Watches for the guest's packets on the client's interface. */
class Watcher {
  readonly #lines: LineReader;
  readonly #input: Writable;

  private constructor(lines: LineReader, input: Writable) {
    this.#lines = lines;
    this.#input = input;
  }

  static async start(testbed: Testbed, { mac, address }: Pair): Promise<Watcher> {
    const { child } = await testbed.client.start([testbed.program('await'), 'eth0', mac, address]);
    return new Watcher(
      new LineReader(child.stdout, 'the packet watcher exited without a result'),
      child.stdin,
    );
  }

  /** Resolves once the capture has started. `seen` then yields the monotonic arrival times. */
  async watch(): Promise<{ readonly seen: Promise<Seen> }> {
    this.#input.write('\n');
    await this.#lines.next();
    return { seen: this.#lines.next().then((line) => v.parse(seen, JSON.parse(line))) };
  }

  end(): void {
    this.#input.end();
  }
}

/** Returns the arrival time of the first new packet, skipping those that the engine replayed. */
export function firstOwn_us({ frames_us, answered_at_us }: Seen, replayed: number): number {
  return frames_us[replayed] ?? answered_at_us;
}

export const promote: GuestBenchmark = {
  name: 'promote',
  title: 'failover: promote command to first packet',
  on: 'small',
  async run({ testbed, pair }, settings, results) {
    const watcher = await Watcher.start(testbed, pair);
    try {
      const rounds = await repeated(settings.heavy_rounds, async () => {
        // Keep a request outstanding so that output is buffered when the primary dies.
        const arguments_ = [pair.address, ECHO_PORT, 1, 0, LOAD_MS, 'are you there?'].map(String);
        const { child } = await testbed.client.start([testbed.program('ask'), ...arguments_]);
        try {
          const { checkpoints } = await pair.primary.reached('protected');
          await waitFor(
            'the load to begin',
            async () => (await pair.primary.status()).checkpoints > checkpoints + FLOWING_CHECKPOINTS,
            { timeout_ms: LOAD_MS, interval_ms: 10 },
          );
          const survivor = await pair.loseHost();
          await survivor.reached('in-sync');
          const { seen: frames } = await watcher.watch();
          const ordered_us = Number(await pair.failOver()) / 1000;
          const load = ((await survivor.status()).promotion_us?.total ?? NaN) / 1000;
          const found = await frames;
          const after = (at_us: number): number => (at_us - ordered_us) / 1000;
          return {
            load,
            any: after(found.frames_us[0] ?? found.answered_at_us),
            own: after(firstOwn_us(found, await survivor.replayed())),
            answer: after(found.answered_at_us),
          };
        } finally {
          child.kill();
          await child;
          await pair.protect();
        }
      });
      const noted = (what: string, key: keyof (typeof rounds)[number]): number =>
        results.record(
          what,
          'ms',
          rounds.map((round) => round[key]),
        ).median;
      noted('promotion time reported by the engine', 'load');
      noted('promote to first packet, including replayed packets', 'any');
      results.figure('promote_to_packet_ms', noted('promote to first new packet', 'own'));
      results.figure('promote_to_answer_ms', noted('promote to first ping reply', 'answer'));
    } finally {
      watcher.end();
    }
  },
};
