import { closeSync, fstatSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { execa } from 'execa';
import { monotonic } from '../common/clock.js';
import type { GenerationRange } from '../common/era.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { openLog } from '../common/open-log.js';
import type { ResourcePaths } from '../common/paths.js';
import { identify, type ProcessIdentity } from '../common/process-identity.js';
import { EngineClient } from './client.js';
import { engineExitError, readExitReason } from './exit-reason.js';

export interface EngineChild {
  readonly identity: ProcessIdentity;
  /** The size of the log when the engine started. */
  readonly log_offset: number;
  /** Resolves with the reason when the engine exits. */
  readonly ended: Promise<AgentError>;
}

/** The engine refuses a primary outside this range, and one whose generation is outdated. */
export interface AcceptedGenerations extends GenerationRange {
  readonly outdated_through: number;
}

/**
 * Starts the engine in its own session, so that the guest survives a supervisor crash. Output goes to a file, because a
 * broken pipe would kill the engine.
 * @param launcher a command that executes the engine in its own process, such as unshare(1)
 * @throws AgentError missing-requirement
 */
export async function startEngine(
  executable: string,
  { first, last, outdated_through }: AcceptedGenerations,
  paths: ResourcePaths,
  logLevel: string,
  launcher: readonly string[] = [],
): Promise<EngineChild> {
  await rm(paths.engine_socket, { force: true });
  const log = openLog(paths.engine_log);
  try {
    const offset = fstatSync(log).size;
    const settings = [
      ...['--log-level', logLevel, '--outdated-through', String(outdated_through)],
      ...['--accept-first', String(first), '--accept-last', String(last)],
    ];
    const [program, ...words] = [...launcher, executable];
    const child = execa(program, [...words, '--spec', paths.spec, ...settings], {
      detached: true,
      cleanup: false,
      reject: false,
      buffer: false,
      stdin: 'ignore',
      // execa's types list the descriptors 3 to 9; any number is handed to spawn as it is.
      stdout: log as 3,
      stderr: log as 3,
    });
    const ended = child.then((result) => engineExitError(result, readExitReason(paths.engine_log, offset)));
    const identity = child.pid === undefined ? undefined : identify(child.pid);
    if (!identity) {
      const { code } = await child;
      if (code === undefined) throw await ended;
      throw new AgentError('missing-requirement', `${program} cannot be run (${code}): reinstall Kemari`);
    }
    child.unref();
    return { identity, log_offset: offset, ended };
  } finally {
    closeSync(log);
  }
}

/**
 * Waits for the control socket, which the engine binds when it is ready.
 * @throws AgentError if the engine exits or the timeout expires
 */
export async function awaitReady(
  child: EngineChild,
  socket: string,
  timeoutMs: number,
): Promise<EngineClient> {
  let end: AgentError | undefined;
  void child.ended.then((reason) => {
    end = reason;
  });
  const deadline = monotonic() + timeoutMs;
  for (;;) {
    try {
      return await EngineClient.open(socket);
    } catch {
      // Not bound yet, or not accepting yet.
    }
    if (end) throw end;
    if (monotonic() >= deadline) {
      throw new AgentError(
        'engine-failed',
        `the engine was not ready within ${timeoutMs} ms: see ${socket.replace(/[^/]*$/, '')} and its log`,
      );
    }
    await sleep(limits.poll_ms);
  }
}
