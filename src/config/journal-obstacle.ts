// Finds the shared disks for which a failover journal cannot replace the wait for the fencing.
import { AgentError } from '../common/error.js';
import { isEncrypted, nameOfSource, type DiskStorage } from '../domain/disk-source.js';
import { mountContaining } from '../host/mounts.js';
import { isExecutable } from '../host/qemu.js';
import type { ParameterValues } from '../pacemaker/parameters.js';

/** These file systems block a reader until they have recovered the failed node. */
const BLOCKING_FILE_SYSTEMS = /^(gfs2|ocfs2|gpfs|lustre|ceph|fuse\.(glusterfs|ceph(-fuse)?))$/;

export function sharedDiskWait(disk: string): string {
  return `the old primary may still write to the shared disk ${disk}`;
}

/**
 * @param disks the guest's writable shared disks
 * @returns why a failover waits for the fencing in spite of `failover_journal_mib`
 * @throws AgentError if a mount cannot be inspected
 */
export async function journalObstacle(disks: readonly DiskStorage[]): Promise<string | undefined> {
  for (const disk of disks) {
    const { source } = disk;
    const name = nameOfSource(source);
    if (isEncrypted(disk)) return `the shared disk ${name} is encrypted, and a failover journal is not`;
    if (source.kind === 'rbd' && !(await isExecutable('/usr/bin/rbd')))
      return `a failover journal for ${name} needs the command rbd: install ceph-common`;
    const fstype = source.kind === 'local' ? (await mountContaining(source.path)).fstype : '';
    if (BLOCKING_FILE_SYSTEMS.test(fstype))
      return `the shared disk ${name} is on ${fstype}, which blocks until it has recovered the failed node`;
  }
  return undefined;
}

/** @throws AgentError bad-parameter */
export function requireJournalStaysUsable({
  boot_elsewhere,
  failover_journal_mib,
}: Pick<ParameterValues, 'boot_elsewhere' | 'failover_journal_mib'>): void {
  if (!boot_elsewhere || failover_journal_mib === 0) return;
  throw new AgentError(
    'bad-parameter',
    'boot_elsewhere=true would boot the guest without the writes in a failover journal: remove it, or remove failover_journal_mib',
  );
}
