// Copies the supervisor's state changes, fencing decisions and errors to syslog, one line each.
import { existsSync } from 'node:fs';
import { execa } from 'execa';
import * as v from 'valibot';
import { elide } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';

const text = v.fallback(v.optional(v.string()), undefined);
const logEntry = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({
    level: v.number(),
    msg: v.string(),
    resource: v.string(),
    event: v.fallback(
      v.optional(v.object({ role: v.string(), state: v.string(), generation: v.number() })),
      undefined,
    ),
    generation: v.fallback(v.optional(v.number()), undefined),
    ...{ guardian: text, protection: text, obstacle: text, mode: text, outcome: text, evidence: text },
    ...{ sick: text, trouble: text },
  }),
);
type LogEntry = v.InferOutput<typeof logEntry>;

/** pino's levels, and the syslog priorities of facility daemon (RFC 5424, section 6.2.1). */
const [WARN, ERROR] = [40, 50];
const PRIORITY = { error: 27, warning: 28, notice: 29 } as const;

function summaryOf(entry: LogEntry): string | undefined {
  const { level, msg, event, guardian, protection } = entry;
  if (event) return `state: ${event.role}, ${event.state}, generation ${event.generation}`;
  if (guardian !== undefined) return `fencing: ${guardian}`;
  if (protection !== undefined) return `protection: ${protection}`;
  const details = (['obstacle', 'mode', 'outcome', 'evidence', 'sick', 'trouble'] as const).flatMap((name) =>
    entry[name] === undefined ? [] : [`${name}: ${entry[name]}`],
  );
  if (details.length === 0) return level >= ERROR ? msg : undefined;
  if (entry.generation !== undefined) details.push(`generation: ${entry.generation}`);
  return `${msg} (${details.join(', ')})`;
}

/** Converts a JSON log line to input for `logger --prio-prefix`. Returns undefined if it is not for syslog. Pure. */
export function syslogLine(json: string): string | undefined {
  const parsed = v.safeParse(logEntry, json);
  const summary = parsed.success ? summaryOf(parsed.output) : undefined;
  if (!parsed.success || summary === undefined) return undefined;
  const { level, resource } = parsed.output;
  const priority = PRIORITY[level >= ERROR ? 'error' : level >= WARN ? 'warning' : 'notice'];
  return `<${priority}>${resource}: ${elide(printable(summary), limits.syslog_line_characters)}\n`;
}

/** Node.js has no Unix datagram sockets, so logger(1) sends the lines. Batching keeps it out of a failover. */
export class Syslog {
  readonly #sockets: readonly string[];
  #pending: string[] = [];
  #last: string | undefined;
  #sending: Promise<unknown> | undefined;

  constructor(env: Environment) {
    const given = env['KEMARI_SYSLOG_SOCKET'];
    this.#sockets = given === undefined ? ['/dev/log', '/run/systemd/journal/dev-log'] : [given];
  }

  /** Queues a log line. Drops a repetition of the previous line, and any line while the queue is full. */
  offer(json: string): void {
    const line = syslogLine(json);
    if (line === undefined || line === this.#last) return;
    this.#last = line;
    if (this.#pending.length < limits.syslog_backlog_lines) this.#pending.push(line);
  }

  /** Sends the queued lines after any earlier batch. Never throws: the log file has the same entries. */
  async flush(): Promise<void> {
    while (this.#sending) await this.#sending;
    const input = this.#pending.join('');
    this.#pending = [];
    const socket = input === '' ? undefined : this.#sockets.find((path) => existsSync(path));
    if (socket === undefined) return;
    const args = ['--socket', socket, '--tag', 'kemari', `--id=${process.pid}`, '--prio-prefix'];
    this.#sending = execa('logger', args, {
      input,
      reject: false,
      stdout: 'ignore',
      stderr: 'ignore',
      timeout: limits.syslog_ms,
      killSignal: 'SIGKILL',
    });
    await this.#sending;
    this.#sending = undefined;
  }
}
