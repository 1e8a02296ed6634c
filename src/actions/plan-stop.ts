// Divides the time of a stop action.
//
// The stop shuts the guest down, not the demote. A demote cannot know that a stop follows, so it hands the guest over, and
// whichever node has the guest at its stop shuts it down. A frozen guest cannot be handed over. It is parked once no other node
// can resume it.
//
// A hung file system blocks even the exit of a process. The stop therefore accesses state.json through a child that it can
// abandon, and the shutdown request bypasses the supervisor's queue. A process that survives SIGKILL may still write, so the
// stop then fails and Pacemaker fences the node.
import { limits } from '../common/limits.js';

/** The time budget of a stop. Deadlines are relative to the start of the action. */
export interface StopPlan {
  /** Time for restarting a dead supervisor. */
  readonly restart_ms: number;
  /** Time for the supervisor's own work, excluding the guest shutdown. */
  readonly supervisor_ms: number;
  /** Deadline for the graceful stop. */
  readonly graceful_until_ms: number;
  /** When all remaining processes receive SIGKILL. */
  readonly kill_at_ms: number;
  /** Deadline for the killed processes to exit. */
  readonly exit_until_ms: number;
}

/** Reserves time for SIGKILL and cleanup first, because Pacemaker fences the node if a stop times out. Pure. */
export function planStop(budgetMs: number): StopPlan {
  const wanted_ms = limits.kill_ms + 2 * limits.cluster_tool_ms;
  const rest_ms = Math.min(wanted_ms, budgetMs / 3);
  const kill_at_ms = budgetMs - rest_ms;
  const graceful_until_ms = kill_at_ms - Math.min(limits.direct_stop_ms, kill_at_ms / 4);
  return {
    restart_ms: Math.min(limits.supervisor_restart_ms, graceful_until_ms / 3),
    supervisor_ms: Math.min(limits.supervisor_stop_ms, graceful_until_ms / 2),
    graceful_until_ms,
    kill_at_ms,
    exit_until_ms: kill_at_ms + (rest_ms * limits.kill_ms) / wanted_ms,
  };
}

/** The time available for the guest shutdown, or 0 if it is too short to try. Pure. */
export function shutdownTime(plan: StopPlan, leftMs: number): number {
  const time = Math.floor(leftMs - plan.supervisor_ms);
  return time < limits.shutdown_min_ms ? 0 : time;
}
