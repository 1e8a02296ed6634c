import { AgentError } from '../common/error.js';
import { imagesOf, type DiskStorage } from '../domain/disk-source.js';
import { whyUnopenable } from '../host/images.js';
import { locationOf } from './disk-location.js';

/** Whether opening the disk involves a login or a passphrase. */
function needsLogin(disk: DiskStorage): boolean {
  return imagesOf(disk).some(
    ({ source, encryption }) => encryption !== undefined || source.kind === 'rbd' || source.kind === 'iscsi',
  );
}

/**
 * Tries each login and passphrase. The start action omits this, because the engine reports the same errors.
 * @throws AgentError missing-requirement
 */
export async function checkDiskAccess(
  disks: readonly (DiskStorage & { readonly name: string })[],
): Promise<void> {
  for (const disk of disks.filter(needsLogin)) {
    const why = await whyUnopenable(locationOf(disk));
    if (why !== undefined)
      throw new AgentError(
        'missing-requirement',
        `cannot open disk ${disk.name}, check its source and secrets: ${why}`,
      );
  }
}
