// Makes the changes of `kemari tune --apply`.
import { setTimeout as sleep } from 'node:timers/promises';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { parseCmap } from '../pacemaker/corosync-links.js';
import { quorumVotes } from '../pacemaker/quorum-votes.js';
import { controllerState, IDLE } from '../pacemaker/report-failure.js';
import { corosyncMap, tool } from '../pacemaker/tools.js';
import type { Change, CommandLine } from '../tune/change.js';
import { commandText } from '../tune/describe.js';

export interface Outcome {
  /** The summaries of the completed changes. */
  readonly applied: readonly string[];
  /** Shell commands, in the order in which to run them. They also cover a change that failed halfway. */
  readonly undo: readonly string[];
  /** What failed, and what to do. */
  readonly errors: readonly string[];
}

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

async function run([program, ...args]: CommandLine, interruption?: AbortSignal): Promise<void> {
  await tool(program, args, limits.cib_bytes, limits.tune_step_ms, interruption);
}

/** Runs `restore` if `work` fails. A signal then makes `work` fail, instead of ending this process. */
async function withRestore(
  restore: CommandLine | undefined,
  work: (interruption?: AbortSignal) => Promise<void>,
): Promise<void> {
  if (!restore) {
    await work();
    return;
  }
  const controller = new AbortController();
  const interrupt = (name: NodeJS.Signals): void => {
    controller.abort(new AgentError('refused', `interrupted by ${name}`));
  };
  for (const name of SIGNALS) process.on(name, interrupt);
  try {
    await work(controller.signal);
  } catch (error) {
    await run(restore);
    controller.signal.throwIfAborted();
    throw error;
  } finally {
    for (const name of SIGNALS) process.off(name, interrupt);
  }
}

/** Skips the changes that need pcsd if it is unreachable, and stops at the first change that fails. Never throws. */
export async function applyChanges(
  changes: readonly Change[],
  showProgress: (line: string) => void,
): Promise<Outcome> {
  const [applied, undo, errors]: [string[], string[], string[]] = [[], [], []];
  // pcs would otherwise write corosync.conf on the nodes that it reaches, and fail afterwards.
  const hasPcsd =
    changes.some(({ without_pcsd }) => without_pcsd !== undefined) &&
    (await run(['pcs', 'status', 'pcsd']).then(
      () => true,
      () => false,
    ));
  for (const change of changes) {
    if (change.without_pcsd !== undefined && !hasPcsd) {
      errors.push(
        `Skipped "${change.summary}": "pcs status pcsd" does not reach all nodes. Start pcsd and run kemari tune --apply again. Without pcs: ${change.without_pcsd}`,
      );
      continue;
    }
    undo.unshift(...change.undo.map(commandText));
    try {
      await withRestore(change.restore, async (interruption) => {
        for (const command of change.commands) {
          showProgress(`Running: ${commandText(command)}`);
          await run(command, interruption);
          if (change.id === 'witness' || change.id === 'journal') await awaitIdle();
        }
      });
      await verify(change);
      applied.push(change.summary);
    } catch (error) {
      errors.push(
        `Stopped at "${change.summary}": ${messageOf(error)}. Correct the cause, run the undo commands, then run kemari tune --apply again.`,
      );
      break;
    }
  }
  return { applied, undo, errors };
}

/** A parameter change reloads a VM. Many reloads at once can time out on a busy node, and Pacemaker then restarts the guests. */
async function awaitIdle(): Promise<void> {
  for (let waited_ms = 0; waited_ms < limits.tune_step_ms; waited_ms += limits.tick_ms) {
    // The DC still reports that it is idle during transition-delay.
    await sleep(limits.tick_ms);
    if ((await controllerState()) === IDLE) return;
  }
  throw new AgentError('timeout', 'the cluster does not become idle; see: pcs status');
}

async function verify({ id, expected }: Change): Promise<void> {
  if (!expected) return;
  const cmap = parseCmap(await corosyncMap());
  for (const [key, value] of Object.entries(expected))
    if (Number(cmap.get(key)) !== value)
      throw new AgentError('unavailable', `Corosync has not loaded ${key} = ${value}; see its log`);
  if (id !== 'quorum-device') return;
  for (let waited_ms = 0; waited_ms < limits.tune_step_ms; waited_ms += limits.tune_poll_ms) {
    if ((await quorumVotes())?.members.every(({ has_device_vote }) => has_device_vote)) return;
    await sleep(limits.tune_poll_ms);
  }
  throw new AgentError(
    'timeout',
    'the quorum device does not vote for all nodes; see: pcs quorum device status',
  );
}
