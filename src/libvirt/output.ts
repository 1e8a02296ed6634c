import type { Writable } from 'node:stream';
import { libvirtLimits } from './limits.js';
import type { Xdr } from './wire/encode.js';
import { encodePacket, type Header } from './wire/packet.js';

/** Sends packets to the client without ever blocking the process. */
export class Output {
  readonly #stream: Writable;
  readonly #onBroken: () => void;
  #isBroken = false;
  #flushed = Promise.resolve();
  #abandon = (): void => undefined;

  /** @param onBroken called if the client has gone, or leaves too many events unread */
  constructor(stream: Writable, onBroken: () => void) {
    this.#stream = stream;
    this.#onBroken = onBroken;
    stream.on('error', () => {
      this.#break();
    });
  }

  get is_broken(): boolean {
    return this.#isBroken;
  }

  /** Resolves when the kernel has the packet. */
  send(header: Header, body: Xdr): Promise<void> {
    if (this.#stream.writableLength > libvirtLimits.backlog_bytes) this.#break();
    if (this.#isBroken) return Promise.resolve();
    this.#flushed = new Promise((resolve) => {
      this.#stream.write(encodePacket(header, body), () => {
        resolve();
      });
    });
    return this.#flushed;
  }

  /** Waits while the client does not read its replies. For one caller at a time. */
  async drained(): Promise<void> {
    if (this.#isBroken || !this.#stream.writableNeedDrain) return;
    await Promise.race([this.#flushed, new Promise<void>((resolve) => (this.#abandon = resolve))]);
  }

  #break(): void {
    this.#isBroken = true;
    this.#abandon();
    this.#onBroken();
  }
}
