// The framing of libvirt's remote protocol. See https://libvirt.org/kbase/internals/rpc.html.
//
//   length │ program │ version │ procedure │ type │ serial │ status │ body
//
// Each header field is a big-endian 32-bit integer. The length includes the header.
import { LibvirtError } from '../error.js';
import { libvirtLimits } from '../limits.js';
import { int, toBytes, type Xdr } from './encode.js';

export const PROGRAM = { main: 0x2000_8086, qemu: 0x2000_8087, keepalive: 0x6b65_6570 } as const;
export const TYPE = { call: 0, reply: 1, event: 2, stream: 3 } as const;
export const STATUS = { ok: 0, error: 1, data: 2 } as const;

const VERSION = 1;
const HEADER_BYTES = 28;

export interface Header {
  readonly program: number;
  readonly procedure: number;
  readonly type: number;
  readonly serial: number;
  readonly status: number;
}

export interface Packet extends Header {
  readonly body: Buffer;
}

export function encodePacket({ program, procedure, type, serial, status }: Header, body: Xdr): Buffer {
  const bytes = toBytes(body);
  const header = [HEADER_BYTES + bytes.length, program, VERSION, procedure, type, serial, status];
  return toBytes([header.map(int), bytes]);
}

/** Splits a byte stream into packets. @throws LibvirtError malformed: the stream cannot be resynchronized */
export async function* readPackets(chunks: AsyncIterable<Buffer>): AsyncGenerator<Packet> {
  // The chunks are joined only when a length or a packet is complete, so that tiny chunks cause no quadratic copying.
  let held: Buffer[] = [];
  let held_bytes = 0;
  let wanted_bytes = HEADER_BYTES;
  for await (const chunk of chunks) {
    held.push(chunk);
    held_bytes += chunk.length;
    if (held_bytes < wanted_bytes) continue;
    let bytes = Buffer.concat(held);
    for (;;) {
      wanted_bytes = bytes.length < HEADER_BYTES ? HEADER_BYTES : checkedLength(bytes);
      if (bytes.length < wanted_bytes) break;
      yield parsePacket(bytes.subarray(0, wanted_bytes));
      bytes = bytes.subarray(wanted_bytes);
    }
    [held, held_bytes] = [[bytes], bytes.length];
  }
}

function checkedLength(header: Buffer): number {
  const [length, version] = [header.readUInt32BE(0), header.readUInt32BE(8)];
  const { packet_bytes } = libvirtLimits;
  if (length < HEADER_BYTES || length > packet_bytes)
    throw new LibvirtError(
      'malformed',
      `a packet has ${length} bytes, not ${HEADER_BYTES} to ${packet_bytes}`,
    );
  if (version !== VERSION)
    throw new LibvirtError('malformed', `a packet has protocol version ${version}, not ${VERSION}`);
  return length;
}

function parsePacket(bytes: Buffer): Packet {
  const field = (index: number) => bytes.readUInt32BE(4 * index);
  return {
    ...{ program: field(1), procedure: field(3), type: field(4), serial: field(5), status: field(6) },
    body: bytes.subarray(HEADER_BYTES),
  };
}
