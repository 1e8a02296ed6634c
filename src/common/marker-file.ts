// An empty file in the run directory that records one fact for other processes.
import { rmSync, writeFileSync } from 'node:fs';

/** Creates or removes the file. A full /run must not fail an action. @returns whether the file is as requested */
export function setMarker(path: string, isSet: boolean): boolean {
  try {
    if (isSet) writeFileSync(path, '', { mode: 0o600 });
    else rmSync(path, { force: true });
    return true;
  } catch {
    return false;
  }
}
