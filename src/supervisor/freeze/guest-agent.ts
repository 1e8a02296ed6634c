import { randomInt } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { AgentError, quote } from '../../common/error.js';
import { lineSplitter } from '../../common/line-channel.js';
import { parseLine, type Message } from '../../common/message.js';

/** Resets the agent's JSON parser. It also precedes the reply to `guest-sync-delimited`. */
const DELIMITER = 0xff;
const NEWLINE = 0x0a;

interface Waiter {
  readonly accepts: (reply: Message) => boolean;
  readonly settle: (outcome: Message | AgentError) => void;
}

/** A connection to the QEMU guest agent. It runs one command at a time and closes after a timeout. */
export class GuestAgent {
  readonly #socket: Socket;
  #waiter: Waiter | undefined;
  #failure: AgentError | undefined;

  private constructor(path: string) {
    const split = lineSplitter(
      (line) => {
        const reply = parseLine(line);
        if (reply && this.#waiter?.accepts(reply)) this.#waiter.settle(reply);
      },
      // An earlier client may have left a long reply.
      () => undefined,
    );
    this.#socket = connect({ path });
    this.#socket.on('data', (chunk: Buffer) => {
      split(Buffer.from(chunk.map((byte) => (byte === DELIMITER ? NEWLINE : byte))));
    });
    this.#socket.on('error', () => undefined);
    this.#socket.on('close', () => {
      this.close();
    });
  }

  /** Connects and skips the replies to earlier clients. @throws AgentError not-running, timeout */
  static async open(path: string, timeoutMs: number): Promise<GuestAgent> {
    const agent = new GuestAgent(path);
    const id = randomInt(2 ** 31);
    agent.#socket.write(Uint8Array.of(DELIMITER));
    const request = { execute: 'guest-sync-delimited', arguments: { id } };
    await agent.#exchange(request, (reply) => reply['return'] === id, timeoutMs);
    return agent;
  }

  /** @throws AgentError refused if the agent returns an error; not-running, timeout */
  execute(command: string, timeoutMs: number): Promise<unknown> {
    return this.run({ execute: command }, timeoutMs);
  }

  /** Like {@link execute}, for a request that may have arguments. */
  async run(request: Message, timeoutMs: number): Promise<unknown> {
    const reply = await this.#exchange(request, () => true, timeoutMs);
    if ('return' in reply) return reply['return'];
    const command = quote(String(request['execute']));
    throw new AgentError('refused', `${command} failed in the guest: ${quote(JSON.stringify(reply))}`);
  }

  close(why = new AgentError('not-running', 'the connection to the guest agent is closed')): void {
    this.#failure ??= why;
    this.#socket.destroy();
    this.#waiter?.settle(this.#failure);
  }

  #exchange(request: Message, accepts: Waiter['accepts'], timeoutMs: number): Promise<Message> {
    if (this.#failure) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        this.close(new AgentError('timeout', `the guest agent did not reply within ${timeoutMs / 1000} s`));
      }, timeoutMs);
      const settle: Waiter['settle'] = (outcome) => {
        clearTimeout(timer);
        this.#waiter = undefined;
        if (outcome instanceof AgentError) reject(outcome);
        else resolve(outcome);
      };
      this.#waiter = { accepts, settle };
      this.#socket.write(`${JSON.stringify(request)}\n`);
    });
  }
}
