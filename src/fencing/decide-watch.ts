// Decides which part of the cluster state a node polls.
//
// A replica that has lost its primary polls only the outdate requests and the local copy of the fencing constraint. It asks the
// DC if it finds either, if the local query fails, or if a witness's ticket binds it. Full polls by many VMs would take the CPU
// from their promotions.
import type { EngineEvidence } from './evidence.js';

/**
 * The part of the cluster state to poll. A poll of everything spawns up to eight processes, so it is kept minimal.
 * `constraint` becomes `everything` if it finds an outdate request or a fencing constraint.
 */
export type Watch = 'nothing' | 'requests' | 'constraint' | 'quorum' | 'everything';

export interface WatchEvidence {
  /** Undefined if the engine is dead. */
  readonly engine: Pick<EngineEvidence, 'state' | 'connected' | 'silent'> | undefined;
  /** The secondary sent an outdate notice and disconnected. */
  readonly has_outdate_notice: boolean;
  /** A check for a stale fencing constraint is due. */
  readonly needs_cleanup: boolean;
  /** A peer reported that it runs the guest. Current only while the engine is empty. */
  readonly peer_runs_guest?: boolean;
  /** The witness has just lost the primary, so Pacemaker is about to promote this replica. */
  readonly awaits_promotion?: boolean;
  /** The primary may continue with the witness's grant, which leaves neither a request nor a constraint. */
  readonly is_bound: boolean;
}

/**
 * A connected, protected pair polls nothing. A node polls if it may get an outdate request or have to fail over.
 * Pure.
 */
export function decideWatch(evidence: WatchEvidence): Watch {
  const { engine, has_outdate_notice, needs_cleanup, peer_runs_guest = false } = evidence;
  switch (engine?.state) {
    // The supervisor of a dead engine must still answer outdate requests.
    case undefined:
      return needs_cleanup ? 'everything' : 'requests';
    // A primary maintains the constraint itself. Reading the whole CIB for each VM would cost quadratic time.
    case 'empty':
      return needs_cleanup && !peer_runs_guest ? 'everything' : 'requests';
    case 'receiving':
      return needs_cleanup && !engine.connected ? 'everything' : 'requests';
    // The promotion makes its own query. The polls of many VMs would take the CPU from their promotions.
    case 'in-sync':
      if (engine.connected || evidence.awaits_promotion) return 'nothing';
      return evidence.is_bound ? 'everything' : 'constraint';
    case 'handed-over':
      return engine.connected ? 'nothing' : 'everything';
    case 'frozen':
      if (has_outdate_notice) return 'quorum';
      return engine.connected && !engine.silent ? 'nothing' : 'everything';
    case 'protected':
      return needs_cleanup || engine.silent ? 'everything' : 'nothing';
    case 'solo':
    case 'syncing':
    case 'parked':
    case 'ended':
      return 'nothing';
  }
}
