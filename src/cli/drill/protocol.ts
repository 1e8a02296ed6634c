// The JSON lines between `kemari drill` and `kemari relay-drill`. The two can belong to different releases.
import * as v from 'valibot';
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
  v.object({ command: v.literal('report') }),
]);
export type RelayRequest = v.InferOutput<typeof relayRequest>;

/** Every successful reply has the observations by resource. After an error, nothing has changed. */
export const relayReply = v.union([
  v.object({ ok: v.record(v.string(), observation) }),
  v.object({ error: v.string() }),
]);
export type RelayReply = v.InferOutput<typeof relayReply>;
