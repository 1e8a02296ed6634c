import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { outcomeCode, outcomeMeanings, type Outcome } from '../fencing/outcome.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { noRunDirError } from '../actions/orphans.js';
import { resourceOfArgument, wasStarted } from '../actions/context.js';

export interface FencePeerOptions {
  readonly resource: string;
  /** Print the current state and the next step without waiting. */
  readonly dry_run: boolean;
}

/**
 * `kemari fence-peer`: waits for the supervisor to decide whether the guest may run without its peer.
 * @returns an exit code of DRBD's fence-peer handlers
 * @throws AgentError if the supervisor does not answer
 */
export async function fencePeer({ resource, dry_run }: FencePeerOptions, env: Environment): Promise<number> {
  const paths = pathsOf(resourceOfArgument(resource, env), env);
  if (!wasStarted(paths)) throw await noRunDirError(paths);
  const socket = paths.supervisor_socket;
  const deadline = monotonic() + limits.fence_peer_ms;
  for (;;) {
    const { outcome, ...details } = await askSupervisor(socket, { command: 'fencing' }, limits.monitor_ms);
    const found = readOutcome(outcome);
    if (dry_run) return explain(details, found);
    if (found !== undefined || monotonic() >= deadline) {
      const end = found ?? 'unreachable';
      writeAll(1, `${outcomeMeanings[end]}\n`);
      return outcomeCode[end];
    }
    await sleep(limits.fencing_poll_ms);
  }
}

function readOutcome(value: unknown): Outcome | undefined {
  return Object.keys(outcomeCode).find((one): one is Outcome => one === value);
}

/** Prints the current state, the next step, and the actual or expected outcome. */
function explain(
  { seen, next, prospect }: { readonly seen?: unknown; readonly next?: unknown; readonly prospect?: unknown },
  outcome: Outcome | undefined,
): number {
  const end = outcome ?? readOutcome(prospect);
  const lines = Array.isArray(seen) ? seen.map(String) : [];
  const last =
    end === undefined
      ? 'The outcome is not known yet. Guest output remains suspended.'
      : `${outcome ? '' : 'Then: '}${outcomeMeanings[end]}`;
  writeAll(1, `${[...lines, `next: ${String(next)}`, last].join('\n')}\n`);
  return outcomeCode[end ?? 'unreachable'];
}
