/** An inclusive range. */
export type Range = readonly [min: number, max: number];

export const MIB = 1 << 20;
const DAY_MS = 86_400_000;

/**
 * The valid values of the engine's numeric settings, by field name and in the field's unit. The OCF parameters and the
 * schemas in `tuning.ts` take their ranges from here. The engine checks the ranges again.
 */
export const ranges = {
  interval_ms: [1, 10_000],
  latency_budget_ms: [0, 1000],
  paused_max_percent: [10, 100],
  freeze_timeout_ms: [0, DAY_MS],
  resync_mib_per_s: [0, 100_000],
  max_epoch_age_ms: [5, 10_000],
  idle_epoch_age_ms: [0, 10_000],
  max_epoch_bytes: [MIB, 1024 * MIB],
  hold_bytes: [65_536, 256 * MIB],
  ack_timeout_ms: [100, 60_000],
  time_catch_up_max_ms: [0, DAY_MS],
  wake_latency_us: [0, 2_000_000_000],
} as const satisfies Record<string, Range>;
