// Version 1 of the witness protocol. Each UDP datagram is one request or one reply:
//
//   key id (8 bytes) | HMAC-SHA256 of the message (32 bytes) | message (JSON)
//
// The witness ignores a datagram that it cannot authenticate or parse. A later version may add fields.
//
// The protocol uses UDP, because TCP's retransmission delays would look like silence.
import { createHmac, timingSafeEqual } from 'node:crypto';
import * as v from 'valibot';
import { KEY_ID_BYTES, type WitnessKey } from './key.js';
import { witnessLimits } from './limits.js';

export const WITNESS_PORT = 7899;

const CODE_BYTES = 32;
const JSON_TEXT = v.pipe(v.string(), v.parseJson());
const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const token = v.pipe(v.string(), v.regex(/^[0-9a-f]{32}$/));
/** The reply repeats the random `nonce` of its request. */
const envelope = { v: v.literal(1), nonce: token };

export const side = v.picklist(['primary', 'secondary']);
export type Side = v.InferOutput<typeof side>;

/** `early`: the grant is to replace the fencing. `proven`: the peer is down, or only the sync link has failed. */
const claim = v.picklist(['early', 'proven']);
export type Claim = v.InferOutput<typeof claim>;

export const witnessRequest = v.variant('kind', [
  v.object({ ...envelope, kind: v.literal('ping') }),
  /** Asks for a new ticket. The name appears in the witness's log. */
  v.object({ ...envelope, kind: v.literal('open'), resource: v.pipe(v.string(), v.regex(/^[\w.-]{1,64}$/)) }),
  v.object({
    ...envelope,
    kind: v.literal('beat'),
    ticket: token,
    side,
    /** Increases with each datagram, so that the witness can ignore a replayed one. */
    sequence: count,
    armed: v.boolean(),
    claim: v.optional(claim),
  }),
]);
export type WitnessRequest = v.InferOutput<typeof witnessRequest>;

const ticketView = v.object({
  id: token,
  granted: v.nullable(side),
  /** How long the witness has heard only the requester. */
  peer_silent_ms: count,
  peer_armed: v.boolean(),
});
export type TicketView = v.InferOutput<typeof ticketView>;

export const witnessReply = v.object({
  ...envelope,
  kind: v.literal('reply'),
  /** The witness's monotonic clock. */
  clock_ms: count,
  /** Null after a ping, for an unknown ticket, and if the witness has no room for a new one. */
  ticket: v.nullable(ticketView),
});
export type WitnessReply = v.InferOutput<typeof witnessReply>;

function codeOf({ secret }: WitnessKey, message: Buffer): Buffer {
  return createHmac('sha256', secret).update(message).digest();
}

export function seal(key: WitnessKey, message: WitnessRequest | WitnessReply): Buffer {
  const body = Buffer.from(JSON.stringify(message));
  return Buffer.concat([Buffer.from(key.id, 'hex'), codeOf(key, body), body]);
}

/**
 * Authenticates a datagram, and only then parses it. Never throws.
 * @returns undefined if it is too long, has none of these keys, or does not match the schema
 */
export function unseal<Message>(
  schema: v.GenericSchema<unknown, Message>,
  keys: readonly WitnessKey[],
  datagram: Buffer,
): { readonly key: WitnessKey; readonly message: Message } | undefined {
  const header_bytes = KEY_ID_BYTES + CODE_BYTES;
  if (datagram.length <= header_bytes || datagram.length > witnessLimits.datagram_bytes) return undefined;
  const id = datagram.toString('hex', 0, KEY_ID_BYTES);
  const [key, body] = [keys.find((one) => one.id === id), datagram.subarray(header_bytes)];
  if (!key || !timingSafeEqual(codeOf(key, body), datagram.subarray(KEY_ID_BYTES, header_bytes)))
    return undefined;
  const parsed = v.safeParse(schema, v.safeParse(JSON_TEXT, body.toString()).output);
  return parsed.success ? { key, message: parsed.output } : undefined;
}
