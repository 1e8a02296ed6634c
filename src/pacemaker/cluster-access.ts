// Tells a caller who may not query Pacemaker from a Pacemaker that is down. The tools report both as a failed connection.
import { AgentError } from '../common/error.js';
import { tool } from './tools.js';

/** Whether the failed query of the cluster is due to the caller's permissions. Never throws. */
export async function isClusterDenied(error: unknown): Promise<boolean> {
  if (process.geteuid?.() === 0 || !(error instanceof AgentError) || error.code !== 'unavailable')
    return false;
  // Pacemaker's ACLs can also refuse a member of the group.
  if (/permission denied|insufficient privileges/i.test(error.message)) return true;
  const groups = await tool('id', ['--groups', '--name']).catch(() => '');
  return !groups.split(' ').includes('haclient');
}

export function clusterDenial(): AgentError {
  return new AgentError(
    'not-permitted',
    'this user may not query Pacemaker: run the command as root, or see "Users and environment" in docs/reference/commands.md for read-only access',
  );
}
