import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import { supervisorStatus } from '../supervisor/client/client.js';

/** Whether the engine has neither a guest nor a replica, so that a promotion boots the guest. */
export async function isEmpty(paths: ResourcePaths): Promise<boolean> {
  try {
    const { details } = await supervisorStatus(paths.supervisor_socket, limits.status_ms);
    return details.engine?.state === 'empty';
  } catch {
    return false;
  }
}
