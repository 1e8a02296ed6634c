// History events for the tests of the alert agent. Times are in seconds after a fixed moment.
import type { EventOf } from '../../src/history/events.js';

export const at = (seconds: number): number => Date.UTC(2027, 0, 3, 2) + seconds * 1000;

export function failover(seconds: number, node = 'n2'): EventOf<'failover'> {
  const cause = 'n1 stopped responding';
  return { kind: 'failover', time_ms: at(seconds), node, from: 'n1', gap_ms: 3400, number: 1, cause };
}

export function coldBoot(seconds: number): EventOf<'cold-boot'> {
  return { kind: 'cold-boot', time_ms: at(seconds), node: 'n2', number: 1, cause: 'start after a stop' };
}

export function move(seconds: number): EventOf<'move'> {
  return { kind: 'move', time_ms: at(seconds), node: 'n2', from: 'n1', cause: 'n1 was in standby' };
}

export function period(
  from: number,
  to?: number,
  more: Partial<EventOf<'unprotected'>> = {},
): EventOf<'unprotected'> {
  const end = to !== undefined && { end_ms: at(to) };
  const cause = 'n1 left the cluster';
  return { kind: 'unprotected', time_ms: at(from), node: 'n2', role: 'primary', cause, ...end, ...more };
}
