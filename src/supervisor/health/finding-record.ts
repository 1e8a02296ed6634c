// Adds up a fault counter of this node's engines in a file. The evidence outlives the engine and the boot.
import * as v from 'valibot';
import { wallClock } from '../../common/clock.js';
import { writeDurably } from '../../common/durable-file.js';
import { SerialQueue } from '../../common/serial-queue.js';
import { formatTimestamp } from '../../common/timestamp.js';
import type { EngineStatus } from '../../engine/messages.js';
import { readRecord } from '../../state/read-record.js';

const record = v.object({
  /** The engine of the last finding, and its counter then. */
  engine_id: v.string(),
  counted: v.number(),
  /** The findings since the last `kemari verify --clear`. A file has one of these fields. */
  pages: v.optional(v.number()),
  errors: v.optional(v.number()),
  /** The time of the last finding, and the other node then. */
  at: v.string(),
  peer: v.string(),
});
type Stored = v.InferOutput<typeof record>;
type Unit = 'pages' | 'errors';

export interface Findings extends Pick<Stored, 'at' | 'peer'> {
  readonly total: number;
}

export class FindingRecord {
  readonly #file: string;
  readonly #unit: Unit;
  readonly #queue = new SerialQueue();
  #record: Stored | undefined;

  constructor(file: string, unit: Unit) {
    this.#file = file;
    this.#unit = unit;
    void this.#queue.run(async () => {
      this.#record = await readRecord(this.#file, record);
    });
  }

  /** @returns the number of findings in the cleared report */
  clear(): Promise<number> {
    return this.#queue.run(async () => {
      const total = this.#total;
      if (this.#record) await this.#store({ ...this.#record, [this.#unit]: 0 });
      return total;
    });
  }

  /** Undefined if there are none. */
  protected get findings(): Findings | undefined {
    if (!this.#record || this.#total === 0) return undefined;
    return { total: this.#total, at: this.#record.at, peer: this.#record.peer };
  }

  /**
   * Adds the increase of the engine's counter.
   * @throws if the file cannot be written; this process still reports the findings
   */
  protected async count({ engine_id, peer }: EngineStatus, counted = 0): Promise<void> {
    if (counted === 0) return;
    await this.#queue.run(async () => {
      const found = counted - (this.#record?.engine_id === engine_id ? this.#record.counted : 0);
      if (found <= 0) return;
      const last = { at: formatTimestamp(wallClock()), peer: peer.node ?? 'its peer' };
      await this.#store({ engine_id, counted, [this.#unit]: this.#total + found, ...last });
    });
  }

  get #total(): number {
    return this.#record?.[this.#unit] ?? 0;
  }

  async #store(value: Stored): Promise<void> {
    this.#record = value;
    await writeDurably(this.#file, `${JSON.stringify(value)}\n`, 0o600);
  }
}
