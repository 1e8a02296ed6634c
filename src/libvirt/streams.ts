import type { Duplex } from 'node:stream';
import { LibvirtError } from './error.js';
import { libvirtLimits } from './limits.js';
import type { Output } from './output.js';
import { STATUS, TYPE, type Header, type Packet } from './wire/packet.js';

/** Relays the console streams of one connection. A stream has the serial number of the call that opened it. */
export class Streams {
  readonly #output: Output;
  readonly #open = new Map<number, Duplex>();

  constructor(output: Output) {
    this.#output = output;
  }

  /** Takes ownership of `guest`. @throws LibvirtError if the connection cannot have this stream */
  attach(call: Header, guest: Duplex): void {
    if (this.#open.size >= libvirtLimits.streams || this.#open.has(call.serial)) {
      guest.destroy();
      throw new LibvirtError('failed', 'the connection has too many consoles: close one');
    }
    this.#open.set(call.serial, guest);
    const header = { ...call, type: TYPE.stream, status: STATUS.data };
    guest.on('error', () => undefined);
    guest.on('data', (data: Buffer) => {
      // The engine discards the output that a slow client misses.
      guest.pause();
      void this.#output.send(header, data).then(() => guest.resume());
    });
    guest.on('close', () => {
      // Empty data is the end of the stream.
      if (this.#open.delete(call.serial)) void this.#output.send(header, []);
    });
  }

  /** Handles data from the client, or its request to finish or abort a stream. */
  receive(packet: Packet): void {
    const guest = this.#open.get(packet.serial);
    if (packet.status !== STATUS.data) {
      this.#open.delete(packet.serial);
      guest?.destroy();
      void this.#output.send({ ...packet, status: STATUS.ok }, []);
    } else if (guest && guest.writableLength > libvirtLimits.stream_input_bytes) guest.destroy();
    else guest?.write(packet.body);
  }

  close(): void {
    for (const guest of this.#open.values()) guest.destroy();
    this.#open.clear();
  }
}
