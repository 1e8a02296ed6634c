// Derives fencing evidence from the engine's status.
import { wallClock } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { isComplete } from '../../fencing/decide.js';
import type { EngineEvidence } from '../../fencing/evidence.js';
import { ignoreEarlierFencing, markRecentlyFenced, type ClusterView } from '../../pacemaker/cluster-view.js';

/** Compares the fencing records with the engine's last contact with its peer. */
export function dateFencings(cluster: ClusterView, status: EngineStatus | undefined): ClusterView {
  const [now_ms, silence_ms] = [wallClock(), status?.peer.silence_ms ?? 0];
  const view = markRecentlyFenced(cluster, now_ms, silence_ms, hasGuest(status));
  // In these states, the peer had the other copy at the last contact.
  const hadPeer = status && (['protected', 'frozen', 'in-sync'].includes(status.state) || status.journal);
  const peer = hadPeer ? status.peer.node : null;
  return peer === null
    ? view
    : ignoreEarlierFencing(view, peer, now_ms - silence_ms - limits.fencing_record_slack_ms);
}

/** Whether the engine has the guest or a complete replica. Its peer then had the counterpart. */
function hasGuest(status: EngineStatus | undefined): boolean {
  return status?.role === 'primary' || (status !== undefined && isComplete(status));
}

export function engineEvidence(
  { engine_id, role, state, generation, peer, swap_generation, disks_wait_ms, disks_refuse }: EngineStatus,
  link_down_ms: number,
): EngineEvidence {
  const disks_stalled = disks_refuse || disks_wait_ms >= limits.disk_stall_ms;
  const { connected, silent } = peer;
  const role_reversal = swap_generation !== null;
  return {
    engine_id,
    role,
    state,
    generation,
    connected,
    silent,
    link_down_ms,
    disks_stalled,
    role_reversal,
  };
}
