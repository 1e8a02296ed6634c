// The witness's tickets and grants.
//
// The witness keeps its tickets only in memory, so it has no file to lose, fill or restore.
import { randomBytes } from 'node:crypto';
import { witnessLimits } from './limits.js';
import type { Side, TicketView, WitnessRequest } from './protocol.js';

type Beat = Extract<WitnessRequest, { readonly kind: 'beat' }>;

interface Party {
  heard_at: number;
  sequence: number;
  armed: boolean;
  /** How long the witness has heard only the other side. */
  silent_ms: number;
}

interface Ticket extends Readonly<Record<Side, Party>> {
  readonly resource: string;
  granted: Side | null;
}

/**
 * The tickets of one cluster. A ticket is granted to one side, once. Only `open` creates one, so a witness that has lost
 * its memory grants nothing that it may have granted before. The caller supplies the monotonic time.
 */
export class Ledger {
  readonly #tickets = new Map<string, Ticket>();
  readonly #onGrant: (resource: string, beat: Beat) => void;

  constructor(onGrant: (resource: string, beat: Beat) => void) {
    this.#onGrant = onGrant;
  }

  /** @returns null if the table is full */
  open(resource: string, now: number): TicketView | null {
    if (this.#tickets.size >= witnessLimits.tickets) this.#forgetIdle(now);
    if (this.#tickets.size >= witnessLimits.tickets) return null;
    const id = randomBytes(16).toString('hex');
    const party = (): Party => ({ heard_at: now, sequence: -1, armed: false, silent_ms: 0 });
    this.#tickets.set(id, { resource, granted: null, primary: party(), secondary: party() });
    return { id, granted: null, peer_silent_ms: 0, peer_armed: false };
  }

  /** @returns null for an unknown ticket, and undefined for a replayed datagram */
  beat(beat: Beat, now: number): TicketView | null | undefined {
    const ticket = this.#tickets.get(beat.ticket);
    if (!ticket) return null;
    const [own, peer] = [ticket[beat.side], ticket[beat.side === 'primary' ? 'secondary' : 'primary']];
    if (beat.sequence <= own.sequence) return undefined;
    // A gap in this side's heartbeats may be the witness's own fault, so it says nothing about the peer.
    const isSteady = now - own.heard_at < witnessLimits.silence_ms;
    peer.silent_ms = isSteady ? peer.silent_ms + now - Math.max(own.heard_at, peer.heard_at) : 0;
    Object.assign(own, { heard_at: now, sequence: beat.sequence, armed: beat.armed, silent_ms: 0 });
    const isDue =
      beat.claim === 'proven' || (beat.claim === 'early' && peer.silent_ms >= witnessLimits.silence_ms);
    if (isDue && ticket.granted === null) {
      ticket.granted = beat.side;
      this.#onGrant(ticket.resource, beat);
    }
    return {
      id: beat.ticket,
      granted: ticket.granted,
      peer_silent_ms: peer.silent_ms,
      peer_armed: peer.armed,
    };
  }

  #forgetIdle(now: number): void {
    for (const [id, { primary, secondary }] of this.#tickets)
      if (now - Math.max(primary.heard_at, secondary.heard_at) >= witnessLimits.ticket_idle_ms)
        this.#tickets.delete(id);
  }
}
