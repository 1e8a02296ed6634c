import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import type { Arming } from '../../state/arming-record.js';
import type { WitnessClient } from '../../witness/client.js';
import { witnessKeyOf, type WitnessKey } from '../../witness/key.js';
import { witnessLimits } from '../../witness/limits.js';
import type { Claim, TicketView } from '../../witness/protocol.js';

type Contact = Arming['contact'];

/**
 * Whether the witness's clock has fallen behind. A witness that is reverted to a snapshot with its memory knows its old
 * tickets, but not the grants since. Only its clock shows that. Pure.
 * @param sent_at the local time before the request whose reply has `clock_ms`
 */
export function hasLostTime(last: Contact, sent_at: number, clock_ms: number): boolean {
  const elapsed_ms = (sent_at - last.at) * (1 - witnessLimits.clock_drift);
  return clock_ms - last.clock_ms < elapsed_ms - witnessLimits.lost_time_ms;
}

/** The exchange with the witness about one ticket. */
export class Heartbeat {
  readonly #client: WitnessClient;
  readonly #ticket: Pick<Arming, 'ticket' | 'side' | 'endpoint'>;
  readonly #key: WitnessKey;
  #contact: Contact;
  #view: TicketView | undefined;
  #trouble: 'silent' | 'forgotten' | undefined;
  #isStopped = false;
  /** What the heartbeats tell the peer. */
  isArmed = false;

  constructor(client: WitnessClient, arming: Arming) {
    this.#client = client;
    this.#ticket = arming;
    this.#key = witnessKeyOf(Buffer.from(arming.secret, 'hex'));
    this.#contact = arming.contact;
  }

  /** The last reply that can be trusted. */
  get view(): TicketView | undefined {
    return this.#view;
  }

  get contact(): Contact {
    return this.#contact;
  }

  /** `silent`: the witness does not answer. `forgotten`: it was restarted or reverted, which voids the ticket for good. */
  get trouble(): 'silent' | 'forgotten' | undefined {
    return this.#trouble;
  }

  /** The witness hears both nodes, both are armed, and no node has the grant. */
  #isQuiet(): boolean {
    const { granted, peer_armed = false, peer_silent_ms = 0 } = this.#view ?? {};
    const hearsPeer = peer_silent_ms < witnessLimits.silence_ms / 2;
    return this.isArmed && peer_armed && hearsPeer && granted === null && this.#trouble === undefined;
  }

  /** Sends heartbeats until `stop`. @param onNews follows each one, unless the pair was quiet before and after it */
  async run(onNews: () => void): Promise<void> {
    let unanswered = 0;
    while (!this.#isStopped && this.#trouble !== 'forgotten') {
      const wasQuiet = this.#isQuiet();
      const isAnswered = await this.#send();
      unanswered = isAnswered ? 0 : unanswered + 1;
      if (unanswered >= witnessLimits.unanswered_requests) this.#trouble ??= 'silent';
      if (!wasQuiet || !isAnswered || !this.#isQuiet()) onNews();
      if (isAnswered) await sleep(witnessLimits.beat_ms, undefined, { ref: false });
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** @returns whether this node has the grant */
  async claim(claim: Claim): Promise<boolean> {
    if (!this.#view?.granted) await this.#send(claim);
    return this.#view?.granted === this.#ticket.side;
  }

  async #send(claim?: Claim): Promise<boolean> {
    const [{ ticket, side, endpoint }, sent_at, last] = [this.#ticket, monotonic(), this.#contact];
    const beat = { kind: 'beat', ticket, side, armed: this.isArmed, ...(claim && { claim }) } as const;
    const reply = await this.#client.ask(endpoint, this.#key, beat);
    if (!reply || this.#trouble === 'forgotten') return reply !== undefined;
    if (!reply.ticket || hasLostTime(last, sent_at, reply.clock_ms)) this.#trouble = 'forgotten';
    else {
      // A late reply must not take a grant back.
      this.#view = { ...reply.ticket, granted: this.#view?.granted ?? reply.ticket.granted };
      [this.#contact, this.#trouble] = [{ clock_ms: reply.clock_ms, at: monotonic() }, undefined];
    }
    return true;
  }
}
