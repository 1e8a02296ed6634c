import { standsFrozen, type EngineStatus } from '../engine/messages.js';
import { exitCode, type ExitCode } from '../pacemaker/exit-codes.js';
import { limits } from '../common/limits.js';
import type { SyncWord } from './durable-state.js';

export type Phase = 'starting' | 'running' | 'failed' | 'lost' | 'stopping';

export interface MonitorEvidence {
  readonly phase: Phase;
  /** undefined: the engine does not answer. */
  readonly engine:
    | Pick<
        EngineStatus,
        'role' | 'state' | 'data_thread_idle_ms' | 'sync_progress' | 'paused_for' | 'half_copies'
      >
    | undefined;
  /** The guest ran here when the engine was last heard of. */
  readonly was_promoted: boolean;
  /** The guest was handed over and runs here, and Pacemaker has yet to promote this node; left out: no. */
  readonly is_ahead?: boolean;
  /** Pacemaker has demoted this node since the guest ran here; left out: no. */
  readonly is_demoted?: boolean;
  /** What the disk says; left out: it was not asked. */
  readonly sync?: SyncWord | undefined;
  /** Of a lost engine: Pacemaker is told as soon as nothing is due in the cluster. */
  readonly report_due?: boolean;
  /** Why the VM runs with other values than its parameters have; left out: it does not. */
  readonly unheeded?: string | undefined;
  readonly failure: string | undefined;
}

export interface MonitorVerdict {
  /** For a probe and a call by hand. */
  readonly code: ExitCode;
  /**
   * For a recurring monitor: the same, or 191 in the place of 8. Pacemaker 2.1 takes one for the other in scheduler and controller
   * alike (pcmk__effective_rc), but lists 191 with the failed actions; a probe (cleanup, reprobe, a call by hand) asks only what
   * runs here, so it gets the plain code. A replica is never 190: its monitor is cancelled for a promotion, and of one whose last
   * result was no 0 Pacemaker may wait 80 s for the end, with nobody running the guest.
   */
  readonly recurring: ExitCode;
  /** For a recurring monitor that has just begun, if it is not `code`: why is said in `degraded-monitors.ts`. */
  readonly first?: ExitCode;
  readonly reason: string | undefined;
}

function plain(code: ExitCode, reason?: string): MonitorVerdict {
  return { code, recurring: code, reason };
}

/** The OCF monitor code. Pure. A frozen primary is healthy: a failed monitor would destroy the only valid guest. */
export function decideMonitor(evidence: MonitorEvidence): MonitorVerdict {
  const verdict = judge(evidence);
  const { unheeded } = evidence;
  if (unheeded === undefined || verdict.reason !== undefined) return verdict;
  const recurring = verdict.code === exitCode.promoted ? exitCode.degraded_promoted : verdict.recurring;
  return { code: verdict.code, recurring, reason: unheeded };
}

function judge(evidence: MonitorEvidence): MonitorVerdict {
  const { phase, engine, was_promoted, sync, report_due = false, failure } = evidence;
  const broken = was_promoted ? exitCode.failed_promoted : exitCode.generic;
  switch (phase) {
    case 'starting':
    case 'stopping':
      if (!engine) return plain(exitCode.not_running);
      break;
    case 'failed':
      return plain(exitCode.not_running, failure);
    case 'lost':
      if (was_promoted) return plain(exitCode.failed_promoted, failure);
      // A failure found now, as by the monitor that begins after a demote, would start this one before the other is promoted.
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
  if (evidence.is_ahead === true && engine.role === 'primary' && engine.state !== 'ended')
    return plain(
      exitCode.ok,
      'the guest was handed over and runs here: the cluster has yet to promote this node',
    );
  switch (engine.state) {
    case 'protected':
      return plain(exitCode.promoted);
    case 'frozen':
      return standsFrozen(engine)
        ? {
            code: exitCode.promoted,
            recurring: exitCode.degraded_promoted,
            reason:
              engine.paused_for === 'freeze'
                ? 'frozen for freeze_timeout: the guest is paused until the other node is back'
                : 'frozen, and commit is sync: the guest is paused until the other node is back',
          }
        : plain(exitCode.promoted);
    case 'solo':
    case 'syncing':
      return {
        code: exitCode.promoted,
        recurring: exitCode.degraded_promoted,
        reason: 'the guest has no replica yet',
      };
    case 'ended':
      return {
        ...plain(exitCode.not_running, 'the guest has powered itself off'),
        // The demote follows at once, and a monitor begins then: its second result leads to the next boot.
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
          'no replica yet, and a disk here is no whole copy: if no other node runs the guest, see docs/troubleshooting.md',
        );
      return plain(
        exitCode.ok,
        sync === 'outdated'
          ? 'outdated: what was here is left behind, and there is no new replica yet'
          : 'there is no replica yet',
      );
  }
}
