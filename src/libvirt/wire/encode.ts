// Encodes XDR (RFC 4506). A structure is an array of its fields.
import type { LibvirtError } from '../error.js';
import type { DomainReference } from './decode.js';

export type Xdr = Buffer | readonly Xdr[];

export function toBytes(value: Xdr): Buffer {
  return Buffer.isBuffer(value) ? value : Buffer.concat(value.map(toBytes));
}

/** A signed or unsigned 32-bit integer, or a boolean. */
export function int(value: number | boolean): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeInt32BE(Number(value) | 0);
  return bytes;
}

/** A signed or unsigned 64-bit integer. */
export function hyper(value: number): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt.asUintN(64, BigInt(Math.round(value))));
  return bytes;
}

export function text(value: string): Xdr {
  const bytes = Buffer.from(value);
  return [int(bytes.length), bytes, Buffer.alloc(-bytes.length & 3)];
}

export function optionalText(value: string | undefined): Xdr {
  return value === undefined ? int(false) : [int(true), text(value)];
}

export function list(entries: readonly Xdr[]): Xdr {
  return [int(entries.length), entries];
}

export function domainReference({ name, uuid, id }: DomainReference): Xdr {
  return [text(name), Buffer.from(uuid.replaceAll('-', ''), 'hex'), int(id)];
}

/** Named, typed parameters. A client reads each name with one fixed type. */
export const parameter = {
  int: (name: string, value: number): Xdr => [text(name), int(1), int(value)],
  uint: (name: string, value: number): Xdr => [text(name), int(2), int(value)],
  uhyper: (name: string, value: number): Xdr => [text(name), int(4), hyper(value)],
  text: (name: string, value: string): Xdr => [text(name), int(7), text(value)],
};

const FROM_QEMU_DRIVER = 10;
const LEVEL_ERROR = 2;
/** A domain, three strings, two integers and a network. */
const UNUSED_ERROR_FIELDS = Buffer.alloc(7 * 4);

export function error({ number, message }: LibvirtError): Xdr {
  return [int(number), int(FROM_QEMU_DRIVER), optionalText(message), int(LEVEL_ERROR), UNUSED_ERROR_FIELDS];
}
