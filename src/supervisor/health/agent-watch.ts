import { randomInt } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createConnection } from 'node:net';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';

/** `busy`: another client had the socket, so the request did not reach the guest. */
export type PingResult = 'answered' | 'silent' | 'busy';

/**
 * Detects a hung or panicked guest by the silence of its guest agent. The result is only reported. A guest whose
 * agent has never answered is not reported, because the agent may not be installed.
 */
export class AgentWatch {
  readonly #ping: () => Promise<PingResult>;
  #dueAt: number | undefined;
  #isPinging = false;
  #hasAnswered = false;
  #misses = 0;

  constructor(ping: () => Promise<PingResult>) {
    this.#ping = ping;
  }

  get problem(): string | undefined {
    const isSilent = this.#hasAnswered && this.#misses >= limits.agent_misses;
    return isSilent
      ? 'the guest agent has stopped answering: the guest may have panicked or hung'
      : undefined;
  }

  /** Forgets the guest when it stops or leaves this node. */
  forget(): void {
    [this.#dueAt, this.#hasAnswered, this.#misses] = [undefined, false, 0];
  }

  /**
   * Sends a request if one is due. Called about once a second while the guest runs here.
   * @param canReply whether the guest runs unthrottled and its output flows
   */
  async check(canReply: () => boolean, now = monotonic()): Promise<void> {
    this.#dueAt ??= now + limits.agent_ping_ms;
    if (this.#isPinging || now < this.#dueAt || !canReply()) return;
    this.#isPinging = true;
    const result = await this.#ping();
    this.#isPinging = false;
    if (result === 'answered') [this.#hasAnswered, this.#misses] = [true, 0];
    else if (result === 'silent' && canReply()) this.#misses += 1;
    // Unanswered requests wait in the channel until an agent starts, so send few of them.
    const backoff = 2 ** Math.max(this.#misses - limits.agent_misses, 0);
    this.#dueAt = now + Math.min(limits.agent_ping_ms * backoff, limits.agent_ping_max_ms);
  }
}

/** Sends `guest-sync`, which the agent also answers while its file systems are frozen. Never throws. */
export async function pingAgent(
  path: string,
  timeout_ms: number = limits.agent_reply_ms,
): Promise<PingResult> {
  if ((await clientsOf(path)) > 0) return 'busy';
  const id = randomInt(2 ** 30, 2 ** 31);
  const socket = createConnection(path);
  const result = await new Promise<PingResult>((resolve) => {
    let tail = '';
    const timer = setTimeout(() => {
      void clientsOf(path).then((clients) => {
        resolve(socket.bytesRead > 0 ? 'answered' : clients > 1 ? 'busy' : 'silent');
      });
    }, timeout_ms);
    // Read up to the end of the reply, so that the next client does not receive a part of it.
    socket.on('data', (chunk) => {
      tail = (tail + chunk.toString('latin1')).slice(-limits.script_output_bytes);
      if (tail.includes(String(id)) && tail.endsWith('\n')) resolve('answered');
    });
    socket.on('error', () => undefined);
    socket.on('close', () => {
      clearTimeout(timer);
      resolve('busy');
    });
    socket.write(`${JSON.stringify({ execute: 'guest-sync', arguments: { id } })}\n`);
  });
  socket.destroy();
  return result;
}

/** Counts accepted and waiting connections. proc_net(5) lists them and the listener under the socket's path. */
async function clientsOf(path: string): Promise<number> {
  const table = await readFile('/proc/net/unix', 'utf8').catch(() => '');
  return table.split('\n').filter((line) => line.endsWith(` ${path}`)).length - 1;
}
