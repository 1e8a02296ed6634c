// ram-mismatches.json: the wrong pages that this node's engines have found. The evidence outlives the engine and the boot.
import { join } from 'node:path';
import * as v from 'valibot';
import { wallClock } from '../../common/clock.js';
import { writeDurably } from '../../common/durable-file.js';
import type { Problem } from '../../common/reason-code.js';
import { SerialQueue } from '../../common/serial-queue.js';
import type { EngineStatus } from '../../engine/messages.js';
import { formatPages } from '../../engine/scrub-pass.js';
import { readRecord } from '../../state/read-record.js';
import { formatTimestamp } from '../model/status-attribute.js';

const record = v.object({
  /** The engine of the last finding, and its counter then. */
  engine_id: v.string(),
  counted: v.number(),
  /** The pages since the last `kemari verify --clear`. */
  pages: v.number(),
  /** The time of the last finding, and the other node then. */
  at: v.string(),
  peer: v.string(),
});

export class RamMismatches {
  readonly #file: string;
  readonly #queue = new SerialQueue();
  #record: v.InferOutput<typeof record> | undefined;

  constructor(state_dir: string) {
    this.#file = join(state_dir, 'ram-mismatches.json');
    void this.#queue.run(async () => {
      this.#record = await readRecord(this.#file, record);
    });
  }

  problem(node: string): Problem | undefined {
    if (!this.#record?.pages) return undefined;
    const { pages, at, peer } = this.#record;
    return {
      reason: `${formatPages(pages)} of RAM differed between ${node} and ${peer}, last at ${at}: a host or its tracker is faulty (see docs/scrub.md)`,
      cause: { code: 'ram-mismatch' },
    };
  }

  /** @throws if the file cannot be written; this process still reports the problem */
  async see({ engine_id, peer, ram_mismatches: counted = 0 }: EngineStatus): Promise<void> {
    if (counted === 0) return;
    await this.#queue.run(async () => {
      const found = counted - (this.#record?.engine_id === engine_id ? this.#record.counted : 0);
      if (found <= 0) return;
      const [pages, at] = [(this.#record?.pages ?? 0) + found, formatTimestamp(wallClock())];
      await this.#store({ engine_id, counted, pages, at, peer: peer.node ?? 'its peer' });
    });
  }

  /** @returns the number of pages in the cleared report */
  clear(): Promise<number> {
    return this.#queue.run(async () => {
      const before = this.#record;
      if (before) await this.#store({ ...before, pages: 0 });
      return before?.pages ?? 0;
    });
  }

  async #store(value: v.InferOutput<typeof record>): Promise<void> {
    this.#record = value;
    await writeDurably(this.#file, `${JSON.stringify(value)}\n`, 0o600);
  }
}
