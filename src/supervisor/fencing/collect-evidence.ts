// Combines the engine's status, a cluster snapshot and the local state into the evidence for `src/fencing`.
import { monotonic, wallClock } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { isComplete } from '../../fencing/decide.js';
import type { EngineEvidence, Evidence } from '../../fencing/evidence.js';
import { ignoreEarlierFencing, markRecentlyFenced, type ClusterView } from '../../pacemaker/cluster-view.js';
import type { ClusterSnapshot } from '../cluster/snapshot.js';
import type { InstanceParts } from './instance-parts.js';

export function collectEvidence(
  parts: InstanceParts,
  status: EngineStatus | undefined,
  snapshot: ClusterSnapshot,
): Evidence {
  const { launch, stateStore, store } = parts;
  const { link_down_at } = store.model;
  const { generation, owner, outdated_through, sync } = stateStore.known();
  return {
    ...snapshot,
    cluster: snapshot.cluster && dateFencings(snapshot.cluster, status),
    me: launch.node,
    // A voting-only node never has the guest, so a cold boot needs no proof about it.
    peers: status?.state === 'empty' ? parts.state.bootWatch.voting.others : launch.peers,
    holder: status?.peer.node ?? undefined,
    engine: status && engineEvidence(status, link_down_at === undefined ? 0 : monotonic() - link_down_at),
    durable: {
      generation,
      owner,
      outdated_through,
      writable: stateStore.writable,
      state_lost: sync === 'unknown',
    },
    outdate_notice: store.model.outdate_notice,
    witness: parts.witness.evidence(status, snapshot.cluster),
    gives_up_replica: givesUpReplica(parts, status),
    allow_unfenced: launch.allow_unfenced,
    promoting: store.isIn('promote'),
    boot_elsewhere: launch.boot_elsewhere,
  };
}

/** A demote counts on the replica. */
export function givesUpReplica({ store, state }: InstanceParts, status: EngineStatus | undefined): boolean {
  const { unwanted_replica, operations } = store.model;
  const isUnwanted = status !== undefined && unwanted_replica === status.generation;
  return isUnwanted && operations.length === 0 && state.isProtectionOff;
}

/** Compares the fencing records with the engine's last contact with its peer. */
function dateFencings(cluster: ClusterView, status: EngineStatus | undefined): ClusterView {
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

function engineEvidence(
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
