// Detects split brain from MAC learning on the LAN bridge. The node that sends a guest's packets may change only once
// per promotion.
import { waitFor } from '../lab/wait-for.js';
import type { ProtectedGuest } from './protected-guest.js';

/** The maximum delay between a guest's first packet and its entry in the event log. */
const WAIT = { timeout_ms: 30_000 };

export class SplitBrainDetector {
  readonly #guest: ProtectedGuest;
  /** The counts of sender changes and promotions when detection started. */
  readonly #changes: number;
  readonly #promotions: number;

  private constructor(guest: ProtectedGuest, changes: number, promotions: number) {
    this.#guest = guest;
    this.#changes = changes;
    this.#promotions = promotions;
  }

  /** Starts detection. The guest must be sending traffic. */
  static async since(guest: ProtectedGuest): Promise<SplitBrainDetector> {
    const senders = await currentSenders(guest);
    return new SplitBrainDetector(guest, senders.length, await guest.promotions());
  }

  /** Throws if there were more sender changes than promotions, or if the last sender is not the primary. */
  async check(): Promise<void> {
    const senders = await currentSenders(this.#guest);
    const promotions = (await this.#guest.promotions()) - this.#promotions;
    if (senders.length - this.#changes > promotions) {
      const observed = senders.slice(this.#changes - 1).join(', ');
      throw new Error(
        `split brain: guest packets came from ${observed} in turn, but the guest was promoted ${promotions} times`,
      );
    }
  }
}

/** Waits until the primary sends the guest's packets, then returns all senders in order. */
function currentSenders(guest: ProtectedGuest): Promise<readonly string[]> {
  return waitFor(
    `packets of ${guest.resource} from its primary`,
    async () => {
      const observed = (await guest.lab.events()).filter(
        ({ event }) => event === `hears ${guest.ethernet_address}`,
      );
      const senders = observed.map(({ node }) => node).filter((node, index, all) => node !== all[index - 1]);
      const primary = await guest.primary();
      if (senders.at(-1) === primary) return senders;
      throw new Error(`the primary is ${primary}, but packets came from ${senders.join(', ') || 'nowhere'}`);
    },
    WAIT,
  );
}
