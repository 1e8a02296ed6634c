import { isatty } from 'node:tty';
import { monotonic } from '../common/clock.js';
import { formatBytes } from '../common/format-bytes.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import type { Reporter } from '../disks/reporter.js';

const TERMINAL_INTERVAL_MS = 200;
const LOG_INTERVAL_MS = 10_000;
const CLEAR_LINE = '\r\x1b[K';
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** Writes to stderr. A terminal may have hung up. */
export function show(text: string): void {
  try {
    writeAll(2, text);
  } catch {
    // The work and its cleanup matter more than the message.
  }
}

/** Replaces the progress line of a terminal. */
export function showStatus(line: string): void {
  if (isatty(2)) show(`${CLEAR_LINE}${line}`);
}

/** Removes the progress line from a terminal. */
export function clearProgress(): void {
  if (isatty(2)) show(CLEAR_LINE);
}

/**
 * Runs long work and shows its progress on stderr: on one line of a terminal, otherwise as a line every ten seconds.
 * The first Ctrl-C aborts `signal`, so that the work can clean up. The second ends the process.
 */
export async function withProgress<T>(
  work: (report: Reporter, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const isTerminal = isatty(2);
  const clear = isTerminal ? CLEAR_LINE : '';
  let due = isTerminal ? 0 : monotonic() + LOG_INTERVAL_MS;
  const report: Reporter = {
    progress(activity, done, total) {
      if (monotonic() < due) return;
      due = monotonic() + (isTerminal ? TERMINAL_INTERVAL_MS : LOG_INTERVAL_MS);
      const percent = Math.floor((100 * done) / Math.max(total, 1));
      const line = `${activity}: ${percent}% (${formatBytes(done)} of ${formatBytes(total)})`;
      show(isTerminal ? `${clear}${line}` : `${line}\n`);
    },
    warn(message) {
      show(`${clear}warning: ${printable(message)}\n`);
    },
  };
  const controller = new AbortController();
  const abort = (name: NodeJS.Signals) => {
    controller.abort();
    // While a child runs, execa ends this process unless it finds another listener for the signal.
    setImmediate(() => process.off(name, abort));
  };
  for (const name of SIGNALS) process.on(name, abort);
  try {
    return await work(report, controller.signal);
  } finally {
    for (const name of SIGNALS) process.off(name, abort);
    clearProgress();
  }
}

/** Like `withProgress`, for a scheduled job. Only a terminal gets progress and warnings, because cron mails any output. */
export function withQuietProgress<T>(
  work: (report: Reporter, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const silent: Reporter = { progress: () => undefined, warn: () => undefined };
  return withProgress((report, signal) => work(isatty(2) ? report : silent, signal));
}
