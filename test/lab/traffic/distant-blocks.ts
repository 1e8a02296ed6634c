// Writes single blocks far apart on the disk of a small guest with `kemari.shell=1`. The write verifier appends its entries,
// so a dirty bitmap often covers them by chance. A resync copies one of these blocks only if it knows about that write.
import { randomUUID } from 'node:crypto';
import { ask } from '../kemari/guest-shell.js';
import type { Lab } from '../lab.js';
import { waitFor } from '../wait-for.js';

const SHELL_PORT = 7001;
const SPACING_MIB = 32;
const BLOCKS_PER_MIB = 256;
const COUNT = 8;

/** The size of the area that the blocks use. */
export const DISTANT_BLOCKS_MIB = (COUNT + 1) * SPACING_MIB;

export class DistantBlocks {
  readonly #lab: Lab;
  readonly #start_mib: number;
  /** The text of each block that the guest has flushed, by its block number. */
  readonly #texts = new Map<number, string>();
  #writes = 0;

  constructor(lab: Lab, start_mib = 0) {
    this.#lab = lab;
    this.#start_mib = start_mib;
  }

  /** Writes and flushes the next block, and returns its text. After the last block, it overwrites the first. */
  async write(): Promise<string> {
    const block = (this.#start_mib + (1 + (this.#writes % COUNT)) * SPACING_MIB) * BLOCKS_PER_MIB;
    const text = randomUUID();
    this.#writes += 1;
    const command = `printf ${text} | dd status=none of=/dev/vda bs=4k seek=${block} conv=fsync`;
    const answer = await this.#ask(`${command} 2>&1; echo $?`);
    if (answer !== '0') throw new Error(`the guest failed to write block ${block}: ${answer}`);
    this.#texts.set(block, text);
    return text;
  }

  /** Returns the text that the guest reads from each written block, in the order of the blocks. A lost write is empty. */
  async read(): Promise<string[]> {
    const found: string[] = [];
    for (const block of this.#texts.keys()) {
      const command = `dd status=none if=/dev/vda bs=4k skip=${block} count=1 iflag=direct`;
      found.push(await this.#ask(`echo $(${command} | tr -d '\\0')`));
    }
    return found;
  }

  /** Throws unless the guest reads every flushed write from its disk. */
  async check(): Promise<void> {
    const found = await this.read();
    for (const [index, [block, text]] of [...this.#texts].entries())
      if (found[index] !== text)
        throw new Error(`the guest reads "${found[index]}" from block ${block}, but has flushed "${text}"`);
  }

  /** The guest may still be booting. */
  #ask(line: string): Promise<string> {
    return waitFor("the guest's shell", () => ask(this.#lab, SHELL_PORT, line), { timeout_ms: 90_000 });
  }
}
