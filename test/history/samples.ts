// Events for the tests of the history.
import type { EventOf } from '../../src/history/events.js';

export function failover(time_ms: number, node = 'n2'): EventOf<'failover'> {
  return {
    kind: 'failover',
    time_ms,
    node,
    from: 'n1',
    gap_ms: 3400,
    cause: 'n1 stopped responding',
    number: 1,
  };
}

export function backup(time_ms: number, node = 'n1'): EventOf<'backup'> {
  return { kind: 'backup', time_ms, node, cause: 'full, to /backup/vm1' };
}

export function period(
  time_ms: number,
  end_ms?: number,
  node = 'n1',
  role: 'primary' | 'secondary' = 'primary',
): EventOf<'unprotected'> {
  return {
    kind: 'unprotected',
    time_ms,
    node,
    role,
    cause: 'a cause',
    ...(end_ms !== undefined && { end_ms }),
  };
}
