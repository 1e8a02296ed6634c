import { openSync } from 'node:fs';

/** Opens a log for appending. Falls back to /dev/null, because a logging failure must not block a failover. */
export function openLog(path: string): number {
  try {
    return openSync(path, 'a', 0o600);
  } catch {
    return openSync('/dev/null', 'a');
  }
}
