import { errorOf, type EngineErrors } from '../../engine/errors.js';
import { isPausedForPeer, runsGuest, type EngineStatus, type GuestState } from '../../engine/messages.js';
import { exitCode, type ExitCode } from '../../pacemaker/exit-codes.js';
import { limits } from '../../common/limits.js';
import type { ReplicationState } from '../../state/durable-state.js';
import { deriveProtection } from '../model/protection.js';
import type { Phase } from '../model/status-attribute.js';

export interface MonitorEvidence {
  /** The name for the commands in a reason. */
  readonly resource?: string;
  readonly phase: Phase;
  /** Undefined if the engine does not respond. */
  readonly engine:
    | (Pick<
        EngineStatus,
        'role' | 'state' | 'data_thread_idle_ms' | 'sync_progress' | 'paused_for' | 'half_copies'
      > &
        Partial<EngineErrors>)
    | undefined;
  /** The guest ran on this node at the last engine status. */
  readonly was_promoted: boolean;
  /** The guest has resumed here, and Pacemaker's promote is pending. */
  readonly promotion_pending?: boolean;
  /** Pacemaker has demoted this node since the guest ran here. */
  readonly is_demoted?: boolean;
  /** The replication state in state.json, if it was read. */
  readonly sync?: ReplicationState | undefined;
  /** An engine failure will be reported to Pacemaker once the cluster is idle. */
  readonly report_due?: boolean;
  /** A degraded result would abort a transition that promotes other VMs. */
  readonly is_cib_held?: boolean;
  /** With protect=false, a missing replica is no fault. */
  readonly is_protection_off?: boolean;
  /** Why the last parameter change could not be applied. */
  readonly unheeded?: string | undefined;
  readonly failure: string | undefined;
  /** Why the guest may have outlived the engine. */
  readonly survivor?: string | undefined;
}

export interface MonitorVerdict {
  /** The code for a probe or a manual call. */
  readonly code: ExitCode;
  /**
   * The code for a recurring monitor, which may be 191 (degraded) instead of 8. Pacemaker 2.1 treats both alike in
   * the scheduler and controller (pcmk__effective_rc), but lists 191 under failed actions.
   *
   * A secondary never returns 190. Pacemaker cancels its monitor before a promotion. After a DC change, 2.1.5 records
   * that monitor only if its last result was 0. The promote would then wait for the removal of a record that does not
   * exist, for `cluster-delay` plus the operation timeout (80 s), while the guest is down. A primary does return 191,
   * because there the wait only delays a switchover.
   */
  readonly recurring: ExitCode;
  /** The first result of a recurring monitor, if it differs from `code`. See `degraded-monitors.ts`. */
  readonly first?: ExitCode;
  readonly reason: string | undefined;
}

const NO_REPLICA = 'the guest has no replica yet';
/** The beginnings of the reasons for a degraded result that no longer apply once the guest is protected. */
export const RECOVERABLE_REASONS = [NO_REPLICA, 'frozen'] as const;

function plain(code: ExitCode, reason?: string): MonitorVerdict {
  return { code, recurring: code, reason };
}

/** The OCF monitor code. Pure. A frozen primary is healthy: a failed monitor would destroy the only valid guest. */
export function decideMonitor(evidence: MonitorEvidence): MonitorVerdict {
  const base = baseVerdict(evidence);
  const verdict = evidence.is_cib_held && base.code === exitCode.promoted ? plain(base.code) : base;
  const { unheeded } = evidence;
  if (unheeded === undefined || verdict.reason !== undefined) return verdict;
  const recurring = verdict.code === exitCode.promoted ? exitCode.degraded_promoted : verdict.recurring;
  return { code: verdict.code, recurring, reason: unheeded };
}

function baseVerdict(evidence: MonitorEvidence): MonitorVerdict {
  const { phase, engine, was_promoted, sync, report_due = false, failure } = evidence;
  const broken = was_promoted ? exitCode.failed_promoted : exitCode.generic;
  if (evidence.survivor !== undefined) return plain(broken, evidence.survivor);
  switch (phase) {
    case 'starting':
    case 'stopping':
      if (!engine) return plain(exitCode.not_running);
      break;
    case 'failed':
      return plain(exitCode.not_running, failure);
    case 'lost':
      if (was_promoted) return plain(exitCode.failed_promoted, failure);
      // A failure in the first monitor after a demote would make Pacemaker restart this instance before it promotes
      // the peer.
      return report_due
        ? { code: exitCode.not_running, recurring: exitCode.ok, reason: failure }
        : plain(exitCode.not_running, failure);
    case 'running':
      break;
  }
  if (!engine) return plain(broken, failure ?? 'the engine does not answer on its control socket');
  if (engine.data_thread_idle_ms > limits.data_thread_stuck_ms) {
    const seconds = Math.floor(engine.data_thread_idle_ms / 1000);
    return plain(
      engine.role === 'primary' ? exitCode.failed_promoted : exitCode.generic,
      `the engine's data thread has been stuck for ${seconds} s`,
    );
  }
  if (evidence.promotion_pending === true && engine.role === 'primary' && engine.state !== 'ended')
    return plain(exitCode.ok, 'the guest runs here: the cluster has yet to promote this node');
  if (engine.state === 'solo' && evidence.is_protection_off) return plain(exitCode.promoted);
  if (runsGuest(engine.state)) return primaryVerdict(engine.state, engine, evidence.resource);
  switch (engine.state) {
    case 'ended':
      return {
        ...plain(exitCode.not_running, 'the guest has powered itself off'),
        // A new monitor starts right after the demote. Its second result triggers the next boot.
        ...(evidence.is_demoted === true && { first: exitCode.ok }),
      };
    case 'in-sync':
    case 'handed-over':
    case 'parked':
      return plain(exitCode.ok);
    case 'receiving': {
      const progress = engine.sync_progress ? ` (${engine.sync_progress.percent}%)` : '';
      return plain(exitCode.ok, `the replica is not complete${progress}`);
    }
    case 'empty':
      if (engine.half_copies)
        return plain(
          exitCode.ok,
          'no replica yet, and a local disk is inconsistent: if no other node runs the guest, see docs/troubleshooting.md',
        );
      return plain(
        exitCode.ok,
        sync === 'outdated' ? 'outdated: this node is waiting for a new replica' : 'there is no replica yet',
      );
  }
}

/** The result is degraded if the guest has no replica or is paused for its peer. Deep monitors judge the guest's health. */
function primaryVerdict(
  state: GuestState,
  engine: NonNullable<MonitorEvidence['engine']>,
  resource = 'RESOURCE',
): MonitorVerdict {
  const degraded = (reason: string) => ({
    code: exitCode.promoted,
    recurring: exitCode.degraded_promoted,
    reason,
  });
  const { name } = deriveProtection(state);
  if (name === 'syncing') return degraded(NO_REPLICA);
  const error = errorOf(engine, 'replication');
  if (name === 'unprotected') return degraded(error ? `${NO_REPLICA}: ${error.reason}` : NO_REPLICA);
  if (!isPausedForPeer(engine)) return plain(exitCode.promoted);
  const cause = engine.paused_for === 'freeze' ? 'frozen for freeze_timeout' : 'frozen with commit=sync';
  return degraded(
    `${cause}: the guest is paused until the peer is back or fenced; run kemari fence-peer ${resource}`,
  );
}
