import { createSocket } from 'node:dgram';
import { vi } from 'vitest';
import * as settings from '../../../../src/supervisor/witness/witness-settings.js';
import { witnessKeyOf } from '../../../../src/witness/key.js';
import { Ledger } from '../../../../src/witness/ledger.js';
import { seal, unseal, witnessRequest } from '../../../../src/witness/protocol.js';
import { answer } from '../../../../src/witness/server.js';
import { after, caller, runIn, type NodeName } from './process.js';

const key = witnessKeyOf(Buffer.alloc(32));

/** The real ledger behind a network that delays, reorders and loses datagrams. */
export class Witness {
  readonly unreachable = new Set<NodeName>();
  is_congested = false;
  #ledger = new Ledger(() => undefined);
  /** The ledger's id for each issued ticket. They differ after a revert. */
  readonly #ids = new Map<string, string | undefined>();
  #lost_ms = 0;

  constructor(random: (below: number) => number, needs_device_vote: boolean) {
    vi.spyOn(settings, 'readWitnessSettings').mockResolvedValue({
      ...{ key, unusable: [], needs_tie_break: false, needs_device_vote },
      hosts: [{ name: 'w', address: '192.0.2.1', port: 1, votes: 1 }],
      voters: ['w', 'n1', 'n2'].map((name, id) => ({ name, id, is_node: id > 0, hosts: [], votes: 1 })),
    });
    vi.mocked(createSocket).mockImplementation(((_type: string, receive: (reply: Buffer) => void) => {
      const process = caller();
      const transmit = (deliver: () => void) => {
        const isLost = this.unreachable.has(process.node) || random(this.is_congested ? 4 : 50) === 0;
        if (!isLost) after(random(this.is_congested ? 400 : 10), deliver);
      };
      const send = (request: Buffer) => {
        transmit(() => {
          const reply = this.#serve(request);
          if (reply) transmit(runIn.bind(undefined, process, receive.bind(undefined, reply)));
        });
      };
      const socket = { send, on: () => socket, unref: () => socket };
      return socket;
    }) as never);
  }

  restart(): void {
    this.#ledger = new Ledger(() => undefined);
  }

  /** Returns to a snapshot that has the tickets, but none of their grants. */
  revert(): void {
    this.restart();
    this.#lost_ms += 3000;
    for (const id of this.#ids.keys()) this.#ids.set(id, this.#ledger.open('vm1', this.#clock_ms)?.id);
  }

  get #clock_ms(): number {
    return Date.now() - this.#lost_ms;
  }

  #serve(datagram: Buffer): Buffer | undefined {
    const [request, clock_ms] = [unseal(witnessRequest, [key], datagram)?.message, this.#clock_ms];
    if (!request) throw new Error('a supervisor has sent an invalid datagram to the witness');
    if (request.kind === 'beat') request.ticket = this.#ids.get(request.ticket) ?? request.ticket;
    const ticket = answer(this.#ledger, request, clock_ms);
    if (ticket === undefined) return undefined;
    if (ticket && request.kind === 'open') this.#ids.set(ticket.id, ticket.id);
    return seal(key, { v: 1, kind: 'reply', nonce: request.nonce, clock_ms, ticket });
  }
}
