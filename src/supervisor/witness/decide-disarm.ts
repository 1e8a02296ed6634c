// Whether `kemari disarm` may let a bound node continue without its peer. Pure.
import type { Arming } from '../../state/arming-record.js';
import type { Side } from '../../witness/protocol.js';

export interface DisarmEvidence {
  readonly resource: string;
  readonly own: Pick<Arming, 'side' | 'peer'>;
  /** The side that the witness has reported as the holder of the grant. */
  readonly granted: Side | null;
  /** The guest's writable shared disks. */
  readonly shared_disks: readonly string[];
  readonly force: boolean;
}

/**
 * A peer that has used the grant has written to the shared disks. The guest's page cache and file system journal on this
 * node are then older than its disks. A secondary never writes to such disks before the primary is fenced.
 * @returns the reason for a refusal, with the remedy
 */
export function whyNotDisarm({
  resource,
  own,
  granted,
  shared_disks,
  force,
}: DisarmEvidence): string | undefined {
  const isGrantedToPeer = granted !== null && granted !== own.side;
  const [shared] = shared_disks;
  if (shared !== undefined && own.side === 'secondary' && granted !== own.side)
    return `${own.peer} may have written to the shared disk ${shared} after this replica, so resuming it could corrupt that disk: start ${own.peer}, or boot the guest from its disks with: kemari disarm ${resource} --cold-boot`;
  if (!isGrantedToPeer) return undefined;
  const fact = `the witness has granted the guest to ${own.peer}`;
  if (shared !== undefined)
    return `${fact}, which may have written to the shared disk ${shared}: start that node`;
  return force ? undefined : `${fact}: start that node, or use --force to lose what the guest did there`;
}
