import { randomUUID } from 'node:crypto';
import { createSocket, type Socket } from 'node:dgram';
import { isIPv6 } from 'node:net';
import { monotonic } from '../common/clock.js';
import type { WitnessKey } from './key.js';
import { witnessLimits } from './limits.js';
import { seal, unseal, witnessReply, type WitnessReply, type WitnessRequest } from './protocol.js';

export interface Endpoint {
  /** An IP address. */
  readonly address: string;
  readonly port: number;
}

type Bare<Request> = Request extends unknown ? Omit<Request, 'v' | 'nonce' | 'sequence'> : never;
export type Question = Bare<WitnessRequest>;

/** Sends requests to witnesses. It accepts a reply from any address, because a witness's host may have several. */
export class WitnessClient {
  readonly #sockets = new Map<'udp4' | 'udp6', Socket>();
  readonly #pending = new Set<(datagram: Buffer) => void>();
  #sequence = 0;

  /** Repeats the request until the reply arrives. Never throws. @returns undefined if none arrives in time */
  ask({ address, port }: Endpoint, key: WitnessKey, question: Question): Promise<WitnessReply | undefined> {
    const nonce = randomUUID().replaceAll('-', '');
    const socket = this.#socket(isIPv6(address) ? 'udp6' : 'udp4');
    let sent = 0;
    return new Promise((resolve) => {
      const end = (reply: WitnessReply | undefined) => {
        clearInterval(timer);
        this.#pending.delete(receive);
        resolve(reply);
      };
      const receive = (datagram: Buffer) => {
        const reply = unseal(witnessReply, [key], datagram)?.message;
        if (reply?.nonce === nonce) end(reply);
      };
      // Counting the attempts keeps a stall of this process from looking like a timeout.
      const send = () => {
        if (sent++ * witnessLimits.beat_ms >= witnessLimits.reply_ms) {
          end(undefined);
          return;
        }
        // The monotonic clock keeps the sequence increasing across restarts of this process.
        this.#sequence = Math.max(this.#sequence + 1, monotonic() * 1000);
        const own = question.kind === 'beat' ? { ...question, sequence: this.#sequence } : question;
        socket.send(seal(key, { v: 1, nonce, ...own }), port, address, () => undefined);
      };
      const timer = setInterval(send, witnessLimits.beat_ms);
      this.#pending.add(receive);
      send();
    });
  }

  async ping(endpoint: Endpoint, key: WitnessKey): Promise<boolean> {
    return (await this.ask(endpoint, key, { kind: 'ping' })) !== undefined;
  }

  /** The socket does not keep the process alive. A network error counts as a lost datagram. */
  #socket(type: 'udp4' | 'udp6'): Socket {
    const socket =
      this.#sockets.get(type) ??
      createSocket(type, (datagram) => {
        for (const receive of this.#pending) receive(datagram);
      })
        .on('error', () => undefined)
        .unref();
    this.#sockets.set(type, socket);
    return socket;
  }
}
