// Collects the evidence that only the sync link of an armed pair has failed. See `hasOnlyLinkFailed`.
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';

export interface LinkLossQueries {
  /** The secondary's attribute `silent_link`. */
  readonly report: () => Promise<string | undefined>;
  /** Throws unless the secondary's node answers over Corosync. */
  readonly ping: () => Promise<void>;
  /** Whether the fencer has a pending action against this node. */
  readonly awaitsFencing: () => Promise<boolean>;
  readonly engine: () => Promise<EngineStatus | undefined>;
}

/** Whether the secondary shares the silence that the primary of `generation` sees, and that primary is fit to continue. */
export async function confirmLinkLoss(generation: number, queries: LinkLossQueries): Promise<boolean> {
  if ((await queries.report()) !== String(generation)) return false;
  // The report may be left from an earlier silence, so it does not show that Corosync still works.
  const isMember = queries.ping().then(
    () => true,
    () => false,
  );
  if ((await Promise.all([isMember, queries.awaitsFencing().then((awaits) => !awaits)])).includes(false))
    return false;
  // A grant that the primary cannot use bars the replica for a moment, so the engine is asked last.
  const engine = await queries.engine();
  return engine?.peer.silent === true && haveDisksAnswered(engine);
}

/** One switch may carry both storage and the sync link. The engine probes the disks when the link falls silent. */
function haveDisksAnswered({ peer, disks_wait_ms, disks_refuse }: EngineStatus): boolean {
  return peer.silence_ms >= limits.link_loss_ms && disks_wait_ms < limits.link_loss_disks_ms && !disks_refuse;
}
