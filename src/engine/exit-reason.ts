import { closeSync, fstatSync, openSync, readSync, statSync } from 'node:fs';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';

/** Exit codes of the engine. */
const exitMeanings: Readonly<Record<number, string>> = {
  0: 'it was stopped',
  2: 'invalid configuration',
  3: 'missing host requirement',
  4: 'the guest was lost',
  70: 'internal error',
};

interface ExitReason {
  readonly code: string | undefined;
  readonly message: string;
}

/** The size of the log in bytes, or 0 if it does not exist. */
export function logSize(log: string): number {
  return statSync(log, { throwIfNoEntry: false })?.size ?? 0;
}

/** Returns the last ERROR entry after `offset`, which is the engine's exit reason. */
export function readExitReason(log: string, offset: number): ExitReason | undefined {
  let text: string;
  try {
    const file = openSync(log, 'r');
    try {
      const { size } = fstatSync(file);
      // A log that is shorter than it was has been rotated since.
      const start = Math.max(size < offset ? 0 : offset, size - limits.exit_reason_bytes);
      const buffer = Buffer.alloc(Math.max(size - start, 0));
      readSync(file, buffer, 0, buffer.length, start);
      text = buffer.toString('utf8');
    } finally {
      closeSync(file);
    }
  } catch {
    return undefined;
  }
  for (const line of text.trimEnd().split('\n').reverse()) {
    try {
      const entry = JSON.parse(line) as unknown;
      if (typeof entry !== 'object' || entry === null) continue;
      const { level, message, code } = entry as { level?: unknown; message?: unknown; code?: unknown };
      if (level === 'ERROR' && typeof message === 'string') {
        return { message, code: typeof code === 'string' ? code : undefined };
      }
    } catch {
      // Skip lines that are not JSON, such as QEMU output or a panic.
    }
  }
  return undefined;
}

/** Maps an engine exit to an error. A busy port is a soft failure, because a retry may succeed. */
export function engineExitError(
  exit: { readonly exitCode?: number | undefined; readonly signal?: string | undefined },
  reason: ExitReason | undefined,
): AgentError {
  const how = describeExit(exit);
  const message = reason?.message ?? `the engine exited (${how}) without logging a reason`;
  if (exit.exitCode === 2) return new AgentError('bad-config', message);
  if (exit.exitCode === 3 && reason?.code !== 'port-taken')
    return new AgentError('missing-requirement', message);
  return new AgentError('engine-failed', message);
}

function describeExit(exit: {
  readonly exitCode?: number | undefined;
  readonly signal?: string | undefined;
}): string {
  if (exit.signal !== undefined) return `signal ${exit.signal}`;
  if (exit.exitCode === undefined) return 'exit code unknown after a supervisor restart';
  return `exit code ${exit.exitCode}: ${exitMeanings[exit.exitCode] ?? 'unknown code'}`;
}
