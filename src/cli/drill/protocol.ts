// The JSON lines between `kemari drill` and `kemari relay-drill`. The two can belong to different releases.
import { isIP } from 'node:net';
import * as v from 'valibot';
import { scrubSample } from '../../engine/scrub-pass.js';
import { observation } from './observation.js';

/** `peer` is the other node of the pair. The relay refuses the request unless the engine is protected with it. */
const pair = { resource: v.string(), peer: v.string() };

export const relayRequest = v.variant('command', [
  /** Does nothing. */
  v.object({ command: v.literal('hello') }),
  /** Starts to follow the local engine. */
  v.object({ command: v.literal('watch'), ...pair }),
  /** Kills the local primary's engine and QEMU. */
  v.object({ command: v.literal('kill'), ...pair }),
  /** Starts to ping the guest. A second request only forgets the gaps so far. */
  v.object({
    command: v.literal('ping'),
    address: v.pipe(
      v.string(),
      v.check((text) => isIP(text) !== 0),
    ),
  }),
  /** Samples the scrub of the local primary, and may start a pass. */
  v.object({ command: v.literal('scrub'), resource: v.string(), start: v.boolean() }),
  v.object({ command: v.literal('report') }),
]);
export type RelayRequest = v.InferOutput<typeof relayRequest>;

const pingState = v.object({
  replies: v.number(),
  /** The longest time between two replies since the last `ping` request. */
  longest_gap_ms: v.number(),
  /** Why ping has exited, if it has. */
  failure: v.nullable(v.string()),
});
export type PingState = v.InferOutput<typeof pingState>;

/** Every successful reply has the observations by resource. */
const relayState = v.object({
  ok: v.record(v.string(), observation),
  ping: v.optional(pingState),
  scrub: v.optional(scrubSample),
});
export type RelayState = v.InferOutput<typeof relayState>;

/** After an error, nothing has changed. */
export const relayReply = v.union([relayState, v.object({ error: v.string() })]);
export type RelayReply = v.InferOutput<typeof relayReply>;
