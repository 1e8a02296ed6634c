// Detects split brain from MAC learning on the LAN bridge. The node that sends a guest's packets may change only once
// per promotion.
import { waitFor } from '../lab/wait-for.js';
import type { ProtectedGuest } from './protected-guest.js';

/** The maximum delay between a guest's first packet and its entry in the event log. */
const HEARD = { timeout_ms: 30_000 };

export class Voices {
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
  static async since(guest: ProtectedGuest): Promise<Voices> {
    const voices = await currentVoices(guest);
    return new Voices(guest, voices.length, await guest.promotions());
  }

  /** Throws if there were more sender changes than promotions, or if the last sender is not the primary. */
  async judge(): Promise<void> {
    const voices = await currentVoices(this.#guest);
    const promotions = (await this.#guest.promotions()) - this.#promotions;
    if (voices.length - this.#changes > promotions) {
      const heard = voices.slice(this.#changes - 1).join(', ');
      throw new Error(
        `split brain: guest packets came from ${heard} in turn, but the guest was promoted ${promotions} times`,
      );
    }
  }
}

/** Waits until the primary sends the guest's packets, then returns all senders in order. */
function currentVoices(guest: ProtectedGuest): Promise<readonly string[]> {
  return waitFor(
    `packets of ${guest.resource} from its primary`,
    async () => {
      const heard = (await guest.lab.events()).filter(
        ({ event }) => event === `hears ${guest.ethernet_address}`,
      );
      const voices = heard.map(({ node }) => node).filter((node, index, all) => node !== all[index - 1]);
      const primary = await guest.primary();
      if (voices.at(-1) === primary) return voices;
      throw new Error(`the primary is ${primary}, but packets came from ${voices.join(', ') || 'nowhere'}`);
    },
    HEARD,
  );
}
