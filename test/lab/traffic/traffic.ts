// Sends continuous requests to the guest on one TCP connection.
import { createInterface } from 'node:readline';
import { GUEST_ADDRESS } from '../networks.js';
import type { Lab } from '../lab.js';
import { waitFor } from '../wait-for.js';
import { Answers, type Verdict } from './answers.js';
import { compiled } from './compile.js';

export const COUNTER_PORT = 7000;
const ANSWER_TIMEOUT_MS = 60_000;
/** Allows for a Debian guest that shares two CPUs with the nodes and the tests. */
const BOOT_TIMEOUT_MS = 180_000;

export interface TrafficOptions {
  /** The delay between a reply and the next request. Defaults to 0. */
  readonly interval_us?: number;
  readonly address?: string;
}

export class Traffic {
  readonly answers = new Answers();
  readonly #end: () => void;
  readonly #ended: Promise<unknown>;

  private constructor(end: () => void, ended: Promise<unknown>) {
    this.#end = end;
    this.#ended = ended;
  }

  /** Waits until the guest accepts connections. */
  static async guestIsUp(lab: Lab, address = GUEST_ADDRESS): Promise<void> {
    const probe = ['bash', '-c', `exec 3<>/dev/tcp/${address}/${COUNTER_PORT}`];
    await waitFor(
      'the guest to boot',
      async () => (await lab.client.exec(probe, { timeout_ms: 2000 })).exit_code === 0,
      { timeout_ms: BOOT_TIMEOUT_MS },
    );
  }

  /** Connects and waits for the first reply. */
  static async start(lab: Lab, options: TrafficOptions = {}): Promise<Traffic> {
    const program = await compiled(lab, 'traffic');
    const address = options.address ?? GUEST_ADDRESS;
    await Traffic.guestIsUp(lab, address);
    const { child } = await lab.client.start([
      program,
      address,
      String(COUNTER_PORT),
      String(options.interval_us ?? 0),
    ]);
    const traffic = new Traffic(() => child.stdin.end(), child);
    createInterface({ input: child.stdout }).on('line', (line) => {
      traffic.answers.take(line);
    });
    await traffic.answered(1);
    return traffic;
  }

  /** Waits for `count` more answers. Throws when the connection breaks first. */
  async answered(count: number, timeout_ms = ANSWER_TIMEOUT_MS): Promise<void> {
    const wanted = this.answers.list.length + count;
    await waitFor(
      `${count} more answers from the guest`,
      () => this.answers.list.length >= wanted || this.answers.verdict.broken !== undefined,
      { timeout_ms, interval_ms: 10 },
    );
    if (this.answers.verdict.broken !== undefined) {
      throw new Error(`the connection to the guest broke: ${this.answers.verdict.broken}`);
    }
  }

  /** Waits for the last reply, closes the connection and returns the result. */
  async stop(): Promise<Verdict> {
    this.#end();
    await this.#ended;
    return this.answers.verdict;
  }
}
