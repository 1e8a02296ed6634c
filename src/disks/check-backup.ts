// Checks a backup without restoring it.
import { dirname, join } from 'node:path';
import { AgentError, messageOf } from '../common/error.js';
import { markFailedCheck } from './failed-check.js';
import { DOMAIN_FILE, hasManifest, readManifest, type Manifest } from './manifest.js';
import type { Reporter } from './reporter.js';
import { DamagedImageError, StoredBackup, type VerifiedImages } from './stored-backup.js';

/**
 * Reads every image that a restore would need. A failure marks the backup and the one with the damaged image, so that no
 * later backup builds on them.
 * @throws AgentError refused
 */
export async function checkBackup(
  directory: string,
  signal: AbortSignal,
  report: Reporter,
  verified?: VerifiedImages,
): Promise<Manifest> {
  // A directory that is not a backup gets no mark.
  const manifest = await readManifest(directory);
  const disks = manifest.disks.map(({ name }) => name);
  try {
    const backup = await StoredBackup.open(directory);
    await backup.verify(disks, signal, report, verified).finally(() => backup.close());
    if (!backup.hasOriginalXml)
      throw new AgentError(
        'refused',
        `${join(directory, DOMAIN_FILE)} is missing or has changed: put the original back, or use another backup`,
      );
    return manifest;
  } catch (error) {
    if (signal.aborted) throw error;
    // The retention removes the manifest of a backup before anything that the backup needs.
    if (!(await hasManifest(directory)))
      throw new AgentError('refused', `${directory} was deleted during the check: check another backup`);
    const damaged = error instanceof DamagedImageError ? [dirname(error.path)] : [];
    const unmarked: string[] = [];
    for (const one of new Set([directory, ...damaged]))
      await markFailedCheck(one, messageOf(error)).catch((cause: unknown) => {
        unmarked.push(`failed to mark ${one} as damaged (${messageOf(cause)})`);
      });
    if (unmarked.length === 0) throw error;
    const message = [
      messageOf(error),
      ...unmarked,
      'make a full backup, because the next one may build on the damage',
    ].join('; ');
    throw new AgentError('refused', message, { cause: error });
  }
}
