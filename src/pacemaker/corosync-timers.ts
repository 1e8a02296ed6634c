// Reads the timers of Corosync and of its quorum device. Pure.

/** The defaults of corosync.conf(5) and corosync-qdevice(8). */
export const DEFAULT_TIMERS = { token_ms: 3000, device_ms: 10_000, sync_ms: 30_000 } as const;
/** The default consensus timeout, and the lowest that is safe with three or more nodes, relative to the token. */
export const CONSENSUS_FACTOR = 1.2;
/** corosync-qdevice sends a heartbeat after 0.8 times its timeout, and at most one per second. */
export const HEARTBEAT_FACTOR = 0.8;
export const SHORTEST_DEVICE_TIMEOUT_MS = 1250;

/** The values in effect. The token includes token_coefficient. */
export interface Timers {
  readonly token_ms: number;
  readonly consensus_ms: number;
  /** Undefined without a quorum device. */
  readonly device_ms: number | undefined;
}

/** Corosync's runtime configuration. */
export type Cmap = ReadonlyMap<string, string>;

export function numberOf(cmap: Cmap, key: string, fallback: number): number {
  return Number(cmap.get(key) ?? fallback);
}

export function timersOf(cmap: Cmap): Timers {
  const token_ms = numberOf(cmap, 'runtime.config.totem.token', DEFAULT_TIMERS.token_ms);
  return {
    token_ms,
    consensus_ms: numberOf(cmap, 'runtime.config.totem.consensus', CONSENSUS_FACTOR * token_ms),
    device_ms: cmap.has('quorum.device.model')
      ? numberOf(cmap, 'quorum.device.timeout', DEFAULT_TIMERS.device_ms)
      : undefined,
  };
}

/** The time until Corosync has removed a failed node from the membership. */
export function detectionOf({ token_ms, consensus_ms }: Timers): number {
  return token_ms + consensus_ms;
}
