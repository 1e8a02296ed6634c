// The PID file of a background process. A monitor reads it during a failover, so this module loads no library.
import { readFile } from 'node:fs/promises';
import { isAlive, type ProcessIdentity } from '../common/process-identity.js';

/** Returns the process of the PID file in a list, or an empty list if it has exited. */
export async function findBackground(pidFile: string): Promise<readonly ProcessIdentity[]> {
  try {
    const { pid, start_time } = JSON.parse(await readFile(pidFile, 'utf8')) as Record<string, unknown>;
    if (typeof pid !== 'number' || typeof start_time !== 'number') return [];
    return [{ pid, start_time }].filter((one) => isAlive(one));
  } catch {
    return [];
  }
}
