import { connect, type Socket } from 'node:net';
import { AgentError } from './error.js';
import { limits } from './limits.js';
import { parseLine, type Message } from './message.js';
import { startTimeout } from './start-timeout.js';

const NEWLINE = 0x0a;

interface Pending {
  resolve(reply: Message): void;
  reject(error: AgentError): void;
  cancelTimeout(): void;
}

/** Splits a stream into lines and limits the memory that an unterminated line can use. */
export function lineSplitter(onLine: (line: string) => void, onTooLong: () => void): (chunk: Buffer) => void {
  let pieces: Buffer[] = [];
  let held = 0;
  return (chunk) => {
    let start = 0;
    for (let end = chunk.indexOf(NEWLINE); end >= 0; end = chunk.indexOf(NEWLINE, start)) {
      const last = chunk.subarray(start, end);
      const line = pieces.length === 0 ? last : Buffer.concat([...pieces, last]);
      pieces = [];
      held = 0;
      start = end + 1;
      if (line.length > 0) onLine(line.toString());
    }
    held += chunk.length - start;
    if (held > limits.line_bytes) {
      pieces = [];
      held = 0;
      onTooLong();
    } else if (start < chunk.length) {
      pieces.push(chunk.subarray(start));
    }
  };
}

/**
 * A control socket client. Sends JSON lines and matches replies by id. The caller validates the payload, so that
 * `monitor` needs no schema library.
 */
export class LineChannel {
  readonly #socket: Socket;
  readonly #peer: string;
  readonly #pending = new Map<number, Pending>();
  #nextId = 1;
  #closed: AgentError | undefined;
  onEvent: (event: Message) => void = () => undefined;
  onClose: (why: AgentError) => void = () => undefined;

  private constructor(path: string, peer: string) {
    this.#peer = peer;
    const split = lineSplitter(
      (line) => {
        this.#receive(line);
      },
      () => {
        this.#end(new AgentError('protocol', `${peer} sent a line of more than ${limits.line_bytes} bytes`));
      },
    );
    this.#socket = connect({ path });
    this.#socket.on('data', split);
    this.#socket.on('error', (error) => {
      this.#end(new AgentError('not-running', `${peer}: ${error.message}`, { cause: error }));
    });
    this.#socket.on('close', () => {
      this.#end(new AgentError('not-running', `${peer} closed the connection`));
    });
  }

  /** @param peer the server's name in error messages @throws AgentError not-running, timeout */
  static open(path: string, peer: string, timeoutMs: number): Promise<LineChannel> {
    return new Promise((resolve, reject) => {
      const channel = new LineChannel(path, peer);
      const cancelTimeout = startTimeout(() => {
        channel.close();
        reject(new AgentError('timeout', `${peer} did not accept a connection within ${timeoutMs} ms`));
      }, timeoutMs);
      channel.#socket.once('connect', () => {
        cancelTimeout();
        resolve(channel);
      });
      channel.#socket.once('error', (error) => {
        cancelTimeout();
        reject(new AgentError('not-running', `${peer} does not listen on ${path}`, { cause: error }));
      });
    });
  }

  /** @throws AgentError timeout, not-running (connection lost), protocol */
  request(body: Message, timeoutMs: number): Promise<Message> {
    return new Promise((resolve, reject) => {
      if (this.#closed) {
        reject(this.#closed);
        return;
      }
      const id = this.#nextId++;
      this.#socket.write(`${JSON.stringify({ v: 1, id, ...body })}\n`);
      const cancelTimeout = startTimeout(() => {
        this.#pending.delete(id);
        reject(new AgentError('timeout', `${this.#peer} did not answer within ${timeoutMs} ms`));
      }, timeoutMs);
      this.#pending.set(id, { resolve, reject, cancelTimeout });
    });
  }

  close(): void {
    this.onClose = () => undefined;
    this.#end(new AgentError('not-running', `the connection to ${this.#peer} was closed`));
  }

  #receive(line: string): void {
    const message = parseLine(line);
    if (message?.['v'] !== 1) {
      this.#end(
        new AgentError(
          'protocol',
          `${this.#peer} sent a message that is not protocol version 1: ${line.slice(0, 100)}`,
        ),
      );
      return;
    }
    if (typeof message['event'] === 'string') {
      this.onEvent(message);
      return;
    }
    const id = message['id'];
    const pending = typeof id === 'number' ? this.#pending.get(id) : undefined;
    // Ignore a late reply to a request that timed out.
    if (!pending || typeof id !== 'number') return;
    this.#pending.delete(id);
    pending.cancelTimeout();
    pending.resolve(message);
  }

  #end(why: AgentError): void {
    if (this.#closed) return;
    this.#closed = why;
    this.#socket.destroy();
    for (const pending of this.#pending.values()) {
      pending.cancelTimeout();
      pending.reject(why);
    }
    this.#pending.clear();
    this.onClose(why);
  }
}
