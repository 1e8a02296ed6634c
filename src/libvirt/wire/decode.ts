// Decodes the XDR (RFC 4506) arguments of a call. Every length and count is checked before it is used.
import { LibvirtError } from '../error.js';
import { libvirtLimits } from '../limits.js';

function malformed(why: string): LibvirtError {
  return new LibvirtError('malformed', `failed to decode the request: ${why}`);
}

class Input {
  readonly #bytes: Buffer;
  #offset = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get remaining(): number {
    return this.#bytes.length - this.#offset;
  }

  /** Takes `length` bytes and skips their padding. */
  take(length: number): Buffer {
    const padded = Math.ceil(length / 4) * 4;
    if (padded > this.remaining) throw malformed('it is truncated');
    this.#offset += padded;
    return this.#bytes.subarray(this.#offset - padded, this.#offset - padded + length);
  }
}

export type Decoder<Value> = (input: Input) => Value;
export type Fields = Readonly<Record<string, Decoder<unknown>>>;
export type Decoded<Of extends Fields> = { readonly [Name in keyof Of]: ReturnType<Of[Name]> };

export const int: Decoder<number> = (input) => input.take(4).readInt32BE();
export const uint: Decoder<number> = (input) => input.take(4).readUInt32BE();
export const uhyper: Decoder<bigint> = (input) => input.take(8).readBigUInt64BE();

function count(input: Input, most: number, unit: string): number {
  const value = uint(input);
  if (value > most) throw malformed(`a field has ${value} ${unit}, and the limit is ${most}`);
  return value;
}

export const opaque: Decoder<Buffer> = (input) =>
  input.take(count(input, libvirtLimits.string_bytes, 'bytes'));

export const text: Decoder<string> = (input) => {
  const bytes = opaque(input);
  if (bytes.includes(0)) throw malformed('a string contains a NUL byte');
  return bytes.toString();
};

/** Returns the canonical text form. */
export const uuid: Decoder<string> = (input) =>
  input
    .take(16)
    .toString('hex')
    .replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');

export function optional<Value>(inner: Decoder<Value>): Decoder<Value | undefined> {
  return (input) => (count(input, 1, 'values') === 1 ? inner(input) : undefined);
}

export function list<Value>(inner: Decoder<Value>): Decoder<Value[]> {
  return (input) =>
    Array.from({ length: count(input, libvirtLimits.list_entries, 'entries') }, () => inner(input));
}

/** The fields are in the order of their declaration. */
export function struct<Of extends Fields>(fields: Of): Decoder<Decoded<Of>> {
  return (input) =>
    Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, field(input)])) as Decoded<Of>;
}

export const domainReference = struct({ name: text, uuid, id: int });
export type DomainReference = ReturnType<typeof domainReference>;

const STRING_PARAMETER = 7;
/** The size of a value of each numeric type: int, uint, hyper, uhyper, double and boolean. */
const NUMBER_BYTES = [undefined, 4, 4, 8, 8, 8, 4];

/** Named, typed parameters. Only the strings are kept, because no procedure uses a number. */
export const stringParameters: Decoder<ReadonlyMap<string, string>> = (input) => {
  const entries = list((): [string, string][] => {
    const [name, type] = [text(input), uint(input)];
    if (type === STRING_PARAMETER) return [[name, text(input)]];
    const bytes = NUMBER_BYTES[type];
    if (bytes === undefined) throw malformed(`a parameter has the unknown type ${type}`);
    input.take(bytes);
    return [];
  })(input);
  return new Map(entries.flat());
};

/** @throws LibvirtError malformed unless `bytes` holds exactly these fields */
export function decode<Of extends Fields>(fields: Of, bytes: Buffer): Decoded<Of> {
  const input = new Input(bytes);
  const value = struct(fields)(input);
  if (input.remaining > 0) throw malformed(`${input.remaining} bytes follow its last field`);
  return value;
}
