import * as v from 'valibot';
import { integer } from './integer.js';
import { ranges } from './ranges.js';

/** The replication settings. See `native/src/checkpoint/tuning.rs`. */
export const tuning = v.strictObject({
  sync_mode: v.picklist(
    ['event', 'interval', 'adaptive', 'compare'],
    'must be event, interval, adaptive or compare',
  ),
  commit: v.picklist(['pipelined', 'sync'], 'must be pipelined or sync'),
  interval_ms: integer(...ranges.interval_ms),
  latency_budget_ms: integer(...ranges.latency_budget_ms),
  paused_max_percent: integer(...ranges.paused_max_percent),
  compression: v.picklist(['off', 'lz4', 'zstd', 'auto'], 'must be off, lz4, zstd or auto'),
  freeze_timeout_ms: integer(...ranges.freeze_timeout_ms),
  flush: v.picklist(['strict', 'memory'], 'must be strict or memory'),
  resync_mib_per_s: integer(...ranges.resync_mib_per_s),
  /** The default is true. The engine's status and engine.json omit the default. */
  references: v.exactOptional(v.boolean()),
});

export type Tuning = v.InferOutput<typeof tuning>;

/** The limits for epochs and buffered output. See `native/src/spec.rs`. */
export const epochLimits = v.strictObject({
  max_epoch_age_ms: integer(...ranges.max_epoch_age_ms),
  idle_epoch_age_ms: v.exactOptional(integer(...ranges.idle_epoch_age_ms)),
  max_epoch_bytes: integer(...ranges.max_epoch_bytes),
  hold_bytes: integer(...ranges.hold_bytes),
  ack_timeout_ms: integer(...ranges.ack_timeout_ms),
  time_catch_up_max_ms: integer(...ranges.time_catch_up_max_ms),
  wake_latency_us: integer(...ranges.wake_latency_us),
});

const endpoint = { address: v.string(), port: v.number() };

/** The fields that describe the sync link. See `native/src/spec.rs`. */
export const linkSettings = {
  listen: v.strictObject(endpoint),
  peers: v.array(v.strictObject({ node: v.string(), ...endpoint, rdma: v.exactOptional(v.boolean()) })),
  transport: v.variant('kind', [
    v.strictObject({ kind: v.literal('tls'), key: v.string() }),
    v.strictObject({ kind: v.literal('plain') }),
  ]),
  /** The default is false. */
  rdma: v.optional(v.boolean()),
};
