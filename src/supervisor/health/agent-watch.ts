import { randomInt } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { createConnection } from 'node:net';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import { parseLine } from '../../common/message.js';
import { coded, type CodedProblem } from '../../common/reason-code.js';
import { shellWord } from '../../common/shell-word.js';

/**
 * - `frozen`: the agent answered that the guest's file systems are frozen.
 * - `busy`: another client had the socket, so the request did not reach the guest.
 */
export type PingResult = 'answered' | 'frozen' | 'silent' | 'busy';

/** pcs and the fence agents need Python, so every node has it. socat and nc may be missing. */
const THAW_SCRIPT = `import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect(sys.argv[1]); s.send(b"""{"execute": "guest-fsfreeze-thaw"}"""); print(s.recv(99))`;

/**
 * Detects a hung or panicked guest by the silence of its guest agent, and file systems that a program has left frozen. The
 * result is only reported. A guest whose agent has never answered is not reported, because the agent may not be installed.
 *
 * Kemari's own freeze keeps the socket until the thaw, so no request sees it.
 */
export class AgentWatch {
  readonly #socket: string;
  readonly #ping: (socket: string) => Promise<PingResult>;
  #dueAt: number | undefined;
  #isPinging = false;
  #hasAnswered = false;
  #misses = 0;
  /** The number of consecutive answers that reported a freeze. */
  #frozenAnswers = 0;

  constructor(socket: string, ping: (socket: string) => Promise<PingResult> = pingAgent) {
    this.#socket = socket;
    this.#ping = ping;
  }

  get problem(): CodedProblem | undefined {
    if (this.#hasAnswered && this.#misses >= limits.agent_misses)
      return coded(
        'agent-silent',
        'the guest agent has stopped answering: the guest may have panicked or hung',
      );
    if (this.#frozenAnswers < limits.agent_misses) return undefined;
    const thaw = ['python3', '-c', THAW_SCRIPT, this.#socket].map(shellWord).join(' ');
    return coded(
      'file-systems-frozen',
      `the guest cannot write, because a program has left its file systems frozen; this command thaws them: ${thaw}`,
    );
  }

  /** Forgets the guest when it stops or leaves this node. */
  forget(): void {
    [this.#dueAt, this.#hasAnswered, this.#misses] = [undefined, false, 0];
    this.#frozenAnswers = 0;
  }

  /**
   * Sends a request if one is due. Called about once a second while the guest runs here.
   * @param canReply whether the guest runs unthrottled and its output flows
   */
  async check(canReply: () => boolean, now = monotonic()): Promise<void> {
    this.#dueAt ??= now + limits.agent_ping_ms;
    if (this.#isPinging || now < this.#dueAt || !canReply()) return;
    this.#isPinging = true;
    const result = await this.#ping(this.#socket);
    this.#isPinging = false;
    if (result === 'answered' || result === 'frozen') {
      [this.#hasAnswered, this.#misses] = [true, 0];
      this.#frozenAnswers = result === 'frozen' ? this.#frozenAnswers + 1 : 0;
    } else if (result === 'silent' && canReply()) this.#misses += 1;
    // Unanswered requests wait in the channel until an agent starts, so send few of them.
    const backoff = 2 ** Math.max(this.#misses - limits.agent_misses, 0);
    this.#dueAt = now + Math.min(limits.agent_ping_ms * backoff, limits.agent_ping_max_ms);
  }
}

/** Sends `guest-sync` and then `guest-fsfreeze-status`. The agent answers both while its file systems are frozen. Never throws. */
export async function pingAgent(
  path: string,
  timeout_ms: number = limits.agent_reply_ms,
): Promise<PingResult> {
  if ((await clientsOf(path)) > 0) return 'busy';
  const id = randomInt(2 ** 30, 2 ** 31);
  const socket = createConnection(path);
  const result = await new Promise<PingResult>((resolve) => {
    let tail = '';
    let isSynced = false;
    const timer = setTimeout(() => {
      void clientsOf(path).then((clients) => {
        resolve(socket.bytesRead > 0 ? 'answered' : clients > 1 ? 'busy' : 'silent');
      });
    }, timeout_ms);
    // Read up to the end of the reply, so that the next client does not receive a part of it.
    socket.on('data', (chunk) => {
      tail = (tail + chunk.toString('latin1')).slice(-limits.script_output_bytes);
      if (!tail.endsWith('\n')) return;
      // An agent without the freeze commands returns an error.
      if (isSynced) resolve(parseLine(tail)?.['return'] === 'frozen' ? 'frozen' : 'answered');
      else if (tail.includes(String(id))) {
        isSynced = true;
        tail = '';
        timer.refresh();
        socket.write(`${JSON.stringify({ execute: 'guest-fsfreeze-status' })}\n`);
      }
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
