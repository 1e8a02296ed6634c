// The fuzz target for the libvirt server. The mutator works on text, so a sample has one character for each byte.
import { Readable, Writable } from 'node:stream';
import { serveClient } from '../../src/libvirt/connection.js';
import { LibvirtError } from '../../src/libvirt/error.js';
import { readPackets } from '../../src/libvirt/wire/packet.js';
import { callPacket, errorOf, mockHypervisor, openRequest } from './fixture.js';
import { CHANGING, READING } from './requests.js';

const HEADER_BYTES = 28;
const INTERNAL_ERROR = 1;

export function sampleRequests(): string[] {
  return [...READING, ...CHANGING].map(([procedure, body, program]) =>
    callPacket(procedure, body, 1, program).toString('latin1'),
  );
}

async function serve(bytes: Buffer, isReadOnly: boolean): Promise<void> {
  const { hypervisor, changes } = mockHypervisor();
  const replies: Buffer[] = [];
  const output = new Writable({
    write(chunk: Buffer, _, done) {
      replies.push(chunk);
      done();
    },
  });
  const input = Readable.from([callPacket(1, openRequest(isReadOnly)), bytes]);
  await serveClient({ input, output, is_root: true }, hypervisor).catch((error: unknown) => {
    if (!(error instanceof LibvirtError)) throw error;
  });
  if (isReadOnly && changes.length > 0) throw new Error(`a read-only connection ran ${changes.join()}`);
  for await (const reply of readPackets(Readable.from(replies))) {
    const error = errorOf(reply);
    if (error && (error.number === INTERNAL_ERROR || error.message.length > 4096))
      throw new Error(error.message);
  }
}

/** Throws if the server fails internally, sends an invalid packet, or lets a read-only connection make a change. */
export async function serveMutant(mutant: string): Promise<void> {
  const bytes = Buffer.from(mutant, 'latin1');
  await serve(bytes, true);
  if (bytes.length < HEADER_BYTES) return;
  // Most mutations change the length. With the length repaired, they reach the decoder of the arguments.
  bytes.writeUInt32BE(bytes.length);
  for (const isReadOnly of [true, false]) await serve(bytes, isReadOnly);
}
