// The only time sources in src. ESLint enforces this.

/**
 * Milliseconds since boot, comparable across processes. Use it for timeouts and durations, because NTP may step the
 * wall clock.
 */
export function monotonic(): number {
  return Math.floor(Number(process.hrtime.bigint()) / 1e6);
}

/** Milliseconds since the Unix epoch, for display. */
export function wallClock(): number {
  return Date.now();
}
