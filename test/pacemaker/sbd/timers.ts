// Builds the timers of a cluster with diskless SBD, and follows the steps of a remedy.
import fc from 'fast-check';
import { brokenRules, type SbdTimers } from '../../../src/pacemaker/sbd/rules.js';

/** Corosync's and Pacemaker's defaults, with two nodes and a quorum device. */
export const DEFAULTS: SbdTimers = {
  ...{ token_ms: 3000, consensus_ms: 3600, device_ms: 10_000, sync_ms: 30_000 },
  ...{ watchdog_ms: 5000, wait_ms: 0, limit_ms: 60_000 },
};
export const THREE_NODES = { token_ms: 3650, consensus_ms: 4380, device_ms: undefined, sync_ms: 0 } as const;

export const namesOfBroken = (timers: SbdTimers): string[] => brokenRules(timers).map(({ rule }) => rule);

const SETTINGS: readonly (readonly [pattern: RegExp, key: keyof SbdTimers, factor: number])[] = [
  [/ stonith-timeout=(\d+)/, 'limit_ms', 1000],
  [/ stonith-watchdog-timeout=(\d+)/, 'wait_ms', 1000],
  [/device update.* timeout=(\d+)/, 'device_ms', 1],
  [/device update.* sync_timeout=(\d+)/, 'sync_ms', 1],
  [/ SBD_WATCHDOG_TIMEOUT=(\d+)/, 'watchdog_ms', 1000],
];

export function afterStep(timers: SbdTimers, step: string): SbdTimers {
  return SETTINGS.reduce((result, [pattern, key, factor]) => {
    const value = pattern.exec(step)?.[1];
    return value === undefined ? result : { ...result, [key]: Number(value) * factor };
  }, timers);
}

const multiples = (step: number, min: number, max: number): fc.Arbitrary<number> =>
  fc.integer({ min: min / step, max: max / step }).map((count) => count * step);

export const anyTimers: fc.Arbitrary<SbdTimers> = fc
  .record({
    token_ms: multiples(100, 300, 8000),
    device_ms: fc.option(multiples(250, 1000, 12_000), { nil: undefined }),
    sync_ms: multiples(500, 500, 32_000),
    watchdog_ms: multiples(1000, 3000, 40_000),
    wait_ms: multiples(1000, 0, 100_000),
    limit_ms: multiples(1000, 20_000, 120_000),
  })
  .map((timers) => ({
    ...timers,
    consensus_ms: Math.round(1.2 * timers.token_ms),
    sync_ms: timers.device_ms === undefined ? 0 : timers.sync_ms,
  }));
