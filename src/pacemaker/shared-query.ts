// Lets the supervisors of a node share the runs of a cluster tool. No reader gets an answer that is older than its question.
//
// The first reader of a query listens on a Unix socket, and the others connect to it. It runs the tool for the readers that
// have connected so far, and again for those that connect meanwhile. It closes the socket when no reader is left.
//
//   reader A:  listen ─────┬─ run 1 ─┬─ run 2 ─┬─ close
//   reader B:     connect ─┴─────────► output  │
//   reader C:                 connect ┴────────► output
//
// Nothing is stored, and no clock decides which answer is valid. A failure is never shared: a reader that gets no complete
// answer runs the tool itself, in the rest of its own time.
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import * as v from 'valibot';
import { monotonic } from '../common/clock.js';
import { systemCodeOf } from '../common/error.js';
import { isValidResourceName } from '../common/paths.js';
import { startTimeout } from '../common/start-timeout.js';
import { ToolTimeoutError } from './growing-timeout.js';

/** How long the first run waits for more readers. */
const GATHER_MS = 15;
/** How long a run waits for the previous one, whose request may be lost. */
const OVERLAP_AFTER_MS = 200;
/** The first reader sends a space at this interval. The others replace it after the longer silence. */
const HEARTBEAT_MS = 100;
const SILENCE_MS = 400;
/** How often a reader looks for another first reader. */
const ATTEMPTS = 3;

const reply = v.pipe(v.string(), v.parseJson(), v.object({ key: v.string(), output: v.string() }));

export interface Query {
  /** Readers share a run if this and the timeout are equal. The output must not depend on the process that runs it. */
  readonly command: readonly [program: string, ...args: string[]];
  readonly timeout_ms: number;
  readonly run: (timeout_ms: number) => Promise<string>;
}

let runRoot: string | undefined;

/** Turns the sharing on for this process. Only root may write to `directory`, which holds the run directories of all VMs. */
export function shareQueriesIn(directory: string): void {
  runRoot = directory;
}

/** @throws what `run` throws, or ToolTimeoutError */
export async function sharedQuery({ command, timeout_ms, run }: Query): Promise<string> {
  if (runRoot === undefined || !hasSeveralVms(runRoot)) return await run(timeout_ms);
  const deadline = monotonic() + timeout_ms;
  const remainingMs = (): number => {
    const remaining_ms = deadline - monotonic();
    if (remaining_ms > 0) return remaining_ms;
    throw new ToolTimeoutError('unavailable', `${command[0]} failed: did not answer within ${timeout_ms} ms`);
  };
  const key = JSON.stringify([timeout_ms, command]);
  const path = `${runRoot}/.query-${createHash('sha256').update(key).digest('hex').slice(0, 12)}`;
  for (let attempt = 0; attempt < ATTEMPTS; attempt += 1) {
    const own_ms = remainingMs();
    const server = await listen(path);
    if (server === 'unusable') break;
    if (server !== 'taken') return await serve(server, key, (isOwn) => run(isOwn ? own_ms : timeout_ms));
    const text = await receive(path, own_ms);
    if (text === undefined) continue;
    const parsed = v.safeParse(reply, text);
    if (parsed.success && parsed.output.key === key) return parsed.output.output;
    break;
  }
  return await run(remainingMs());
}

function hasSeveralVms(directory: string): boolean {
  try {
    return readdirSync(directory).filter(isValidResourceName).length > 1;
  } catch {
    // The caller then runs the tool itself.
    return false;
  }
}

async function listen(path: string): Promise<Server | 'taken' | 'unusable'> {
  const server = createServer();
  try {
    await once(server.listen(path), 'listening');
    // A reader that cannot be accepted finds this process silent.
    return server.on('error', () => undefined);
  } catch (error) {
    return systemCodeOf(error) === 'EADDRINUSE' ? 'taken' : 'unusable';
  }
}

/** Returns the result of the first run. The runs for later readers continue in the background. */
async function serve(server: Server, key: string, run: (isOwn: boolean) => Promise<string>): Promise<string> {
  const waiting: Socket[] = [];
  server.on('connection', (reader) => waiting.push(keepAlive(reader)));
  const runForWaiting = async (isOwn: boolean): Promise<string> => {
    // This order is the guarantee: the readers are chosen before the tool starts.
    const readers = waiting.splice(0);
    let answer = ' ';
    try {
      const output = await run(isOwn);
      if (readers.length > 0) answer = JSON.stringify({ key, output });
      return output;
    } finally {
      for (const reader of readers) reader.end(answer);
    }
  };
  const serveRest = async (first: Promise<string>): Promise<void> => {
    await pauseAfter(first);
    while (waiting.length > 0) await pauseAfter(runForWaiting(false));
    server.close();
  };
  await sleep(GATHER_MS);
  // After a delay of this process, its timers run before it accepts the connections.
  await setImmediate();
  const first = runForWaiting(true);
  void serveRest(first);
  return await first;
}

/** Each reader of a failed run finds the cause with its own run. */
function pauseAfter(run: Promise<string>): Promise<unknown> {
  return Promise.race([Promise.allSettled([run]), sleep(OVERLAP_AFTER_MS, undefined, { ref: false })]);
}

/** The reader may leave or stop at any time. */
function keepAlive(reader: Socket): Socket {
  const heartbeat = setInterval(() => {
    if (reader.writable) reader.write(' ');
    else clearInterval(heartbeat);
  }, HEARTBEAT_MS).unref();
  return reader.on('error', () => reader.destroy()).unref();
}

/** @returns undefined if the first reader has left before it accepted this one, or is dead, silent or late */
async function receive(path: string, timeout_ms: number): Promise<string | undefined> {
  const socket = connect(path).setEncoding('utf8');
  const seen = { text: '', is_abandoned: false };
  const abandon = (): void => {
    seen.is_abandoned = true;
    socket.destroy();
  };
  const late = setTimeout(() => socket.destroy(), timeout_ms);
  let cancelSilence = startTimeout(abandon, SILENCE_MS);
  socket.on('data', (chunk: string) => {
    seen.text += chunk;
    cancelSilence();
    cancelSilence = startTimeout(abandon, SILENCE_MS);
  });
  socket.on('error', (error) => (seen.is_abandoned = systemCodeOf(error) === 'ECONNREFUSED'));
  await new Promise((resolve) => socket.on('close', resolve));
  clearTimeout(late);
  cancelSilence();
  // The socket of a dead or stopped process would hold up each later reader. Removing a live one only costs a run.
  if (seen.is_abandoned) await rm(path, { force: true }).catch(() => undefined);
  return socket.readableEnded && seen.text !== '' ? seen.text : undefined;
}
