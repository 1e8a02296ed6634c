// Checks a backup without restoring it.
import { dirname } from 'node:path';
import { AgentError, messageOf } from '../common/error.js';
import { markFailedCheck } from './failed-check.js';
import { hasManifest, readManifest, type Manifest } from './manifest.js';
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
    return manifest;
  } catch (error) {
    if (signal.aborted) throw error;
    // The retention removes the manifest of a backup before anything that the backup needs.
    if (!(await hasManifest(directory)))
      throw new AgentError('refused', `${directory} was deleted during the check: check another backup`);
    const damaged = error instanceof DamagedImageError ? [dirname(error.path)] : [];
    for (const one of new Set([directory, ...damaged]))
      await markFailedCheck(one, messageOf(error)).catch((cause: unknown) => {
        report.warn(`failed to mark ${one} as damaged: ${messageOf(cause)}; make a full backup`);
      });
    throw error;
  }
}
