// Records that a resource has been started as a Xen guest since this host booted. No domain outlives a boot, so a
// resource without the marker has none. The marker lies outside the run directory, because a domain outlives that.
import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { xenPath } from '../../host/xen/dom0.js';

const DIRECTORY = '/run/kemari-xen';

export async function markAsXenGuest(resource: string): Promise<void> {
  await mkdir(xenPath(DIRECTORY), { recursive: true, mode: 0o755 });
  await writeFile(xenPath(`${DIRECTORY}/${resource}`), '');
}

export function wasXenGuest(resource: string): boolean {
  return existsSync(xenPath(`${DIRECTORY}/${resource}`));
}
