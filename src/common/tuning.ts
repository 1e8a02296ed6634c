import * as v from 'valibot';
import { integer } from './integer.js';

/** The replication settings. See `native/src/checkpoint/tuning.rs`. */
export const tuning = v.strictObject({
  sync_mode: v.picklist(['event', 'interval', 'adaptive'], 'must be event, interval or adaptive'),
  commit: v.picklist(['pipelined', 'sync'], 'must be pipelined or sync'),
  interval_ms: integer(1, 10_000),
  latency_budget_ms: integer(0, 1000),
  paused_max_percent: integer(10, 100),
  compression: v.picklist(['off', 'lz4', 'zstd', 'auto'], 'must be off, lz4, zstd or auto'),
  freeze_timeout_ms: integer(0, 86_400_000),
  flush: v.picklist(['strict', 'memory'], 'must be strict or memory'),
  resync_mib_per_s: integer(0, 100_000),
});

export type Tuning = v.InferOutput<typeof tuning>;

/** The limits for epochs and buffered output. See `native/src/spec.rs`. */
export const epochLimits = v.strictObject({
  max_epoch_age_ms: integer(5, 10_000),
  idle_epoch_age_ms: v.exactOptional(integer(0, 10_000)),
  max_epoch_bytes: integer(1 << 20, 1 << 30),
  hold_bytes: integer(65_536, 256 << 20),
  ack_timeout_ms: integer(100, 60_000),
  time_catch_up_max_ms: integer(0, 86_400_000),
  wake_latency_us: integer(0, 2_000_000_000),
});

const endpoint = { address: v.string(), port: v.number() };

/** The fields that describe the sync link. See `native/src/spec.rs`. */
export const linkSettings = {
  listen: v.strictObject(endpoint),
  peers: v.array(v.strictObject({ node: v.string(), ...endpoint })),
  transport: v.variant('kind', [
    v.strictObject({ kind: v.literal('tls'), key: v.string() }),
    v.strictObject({ kind: v.literal('plain') }),
  ]),
};
