import { AgentError } from '../../common/error.js';
import { isBound } from '../../fencing/arming.js';
import { readArming, writeArming, type Arming } from '../../state/arming-record.js';
import { SerialQueue } from '../../common/serial-queue.js';
import type { ResourcePaths } from '../../common/paths.js';
import { WitnessClient } from '../../witness/client.js';
import type { Claim } from '../../witness/protocol.js';
import { refusalOf } from './assess-ticket.js';
import { Heartbeat } from './heartbeat.js';

/** Owns witness.json and the heartbeat of its ticket. A change of the ticket never overlaps a use of the grant. */
export class TicketKeeper {
  readonly client = new WitnessClient();
  readonly #paths: ResourcePaths;
  readonly #onBeat: () => void;
  readonly #queue = new SerialQueue();
  #own: Arming | undefined;
  #heartbeat: Heartbeat | undefined;

  constructor(paths: ResourcePaths, onBeat: () => void) {
    this.#paths = paths;
    this.#onBeat = onBeat;
    void this.#queue.run(async () => {
      this.#use(await readArming(paths.run_dir));
    });
  }

  get own(): Arming | undefined {
    return this.#own;
  }

  /** Undefined unless the node has a ticket that it has not released. */
  get heartbeat(): Heartbeat | undefined {
    return this.#heartbeat;
  }

  /** See {@link refusalOf}. */
  get refusal(): string | undefined {
    return this.#own && this.#heartbeat && refusalOf(this.#own, this.#heartbeat, this.#paths.resource);
  }

  /** Replaces the ticket with the result of `change`. The file comes first, because the attribute is a promise. */
  update(change: (own: Arming | undefined) => Promise<Arming | undefined>): Promise<void> {
    return this.#queue.run(async () => {
      const next = await change(this.#own);
      if (next === this.#own) return;
      await writeArming(this.#paths.run_dir, next);
      this.#use(next);
    });
  }

  /**
   * Runs `start`, which starts a generation. A bound node first obtains the grant.
   * @param isOnlyProof the node has no other proof, so it must be armed
   * @throws AgentError unavailable: this node does not have the grant
   */
  withGrant(claim: Claim, start: () => Promise<void>, isOnlyProof = claim === 'early'): Promise<void> {
    return this.#queue.run(async () => {
      const [own, heartbeat] = [this.#own, this.#heartbeat];
      if (isOnlyProof && own?.stage !== 'armed')
        throw new AgentError('unavailable', 'the pair is no longer armed');
      if (own && heartbeat && isBound(own) && !(await heartbeat.claim(claim)))
        throw new AgentError(
          'unavailable',
          this.refusal ?? `the witness on ${own.host} has not granted the guest yet`,
        );
      await start();
    });
  }

  #use(next: Arming | undefined): void {
    const live = next?.stage === 'released' ? undefined : next;
    if (live?.ticket !== this.#own?.ticket || !this.#heartbeat) {
      this.#heartbeat?.stop();
      this.#heartbeat = live && new Heartbeat(this.client, live);
      void this.#heartbeat?.run(this.#onBeat);
    }
    this.#own = next;
    if (this.#heartbeat) this.#heartbeat.isArmed = next?.stage === 'armed';
  }
}
