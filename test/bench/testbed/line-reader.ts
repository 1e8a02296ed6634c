// Reads lines from a stream on demand and buffers unread lines.
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';

export class LineReader {
  readonly #lines: AsyncIterator<string, unknown>;
  readonly #ended: string;

  /** @param ended the error message for EOF */
  constructor(stream: Readable, ended: string) {
    this.#lines = createInterface({ input: stream })[Symbol.asyncIterator]();
    this.#ended = ended;
  }

  /** @throws at EOF */
  async next(): Promise<string> {
    const result = await this.#lines.next();
    if (result.done === true) throw new Error(this.#ended);
    return result.value;
  }
}
