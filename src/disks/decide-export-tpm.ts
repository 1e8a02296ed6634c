import type { NodeStates } from '../state/attribute.js';
import type { DurableState } from '../state/durable-state.js';

export interface ExportEvidence {
  readonly resource: string;
  readonly clone: string;
  readonly me: string;
  /** An instance runs on this node. */
  readonly is_active: boolean;
  /** The newest state may exist on one node only, in a replica or in a failover journal. */
  readonly is_replicated: boolean;
  /** A resync or a restore has not finished on this node. */
  readonly is_inconsistent: boolean;
  readonly durable: Pick<DurableState, 'generation' | 'owner' | 'journal'> | undefined;
  readonly peers: NodeStates;
}

/** Returns why this node's TPM state may not be the guest's last one, if it may not. Pure. */
export function whyNotNewest(evidence: ExportEvidence): string | undefined {
  const { resource, clone, me, durable, peers } = evidence;
  if (evidence.is_active || [...peers.values()].some((peer) => peer && peer.role !== 'stopped'))
    return `${resource} is not stopped: run pcs resource disable ${clone} --wait`;
  if (evidence.is_inconsistent)
    return `a resync or a restore of ${resource} has not finished on ${me}: complete it, or run this on the other node`;
  if (durable?.journal !== undefined)
    return `the shared disks of ${resource} lack the writes in a failover journal: wait for its merge, and see kemari status ${resource}`;
  if (!evidence.is_replicated) return undefined;
  const [newer] = [...peers].find(([, peer]) => (peer?.generation ?? 0) > (durable?.generation ?? 0)) ?? [];
  const last = newer ?? durable?.owner ?? me;
  return last === me
    ? undefined
    : `${last} ran the guest last: run this command there, or run kemari force-boot ${resource} here if ${last} is lost`;
}
