// Requests block digests from the engine of this node or of another one. See native/src/disk/access/protocol.rs.
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { execa } from 'execa';
import * as v from 'valibot';
import { AgentError, elide, quote } from '../common/error.js';
import { limits } from '../common/limits.js';
import { parseLine } from '../common/message.js';
import { shellWord } from '../common/shell-word.js';
import type { Extent } from './compare-replicas.js';

const reply = v.union([v.object({ ok: v.array(v.unknown()) }), v.object({ error: v.string() })]);

export class DigestSource {
  readonly #node: string;
  readonly #requests: Writable;
  readonly #replies: AsyncIterator<string, undefined>;
  readonly #whyClosed: () => Promise<string>;
  readonly close: () => void;

  private constructor(
    node: string,
    [requests, replies]: [Writable, Readable],
    whyClosed: () => Promise<string>,
    close: () => void,
  ) {
    this.#node = node;
    this.#requests = requests.on('error', () => undefined);
    const lines = createInterface({ input: replies }).on('error', () => undefined);
    replies.once('close', () => {
      lines.close();
    });
    this.#replies = lines[Symbol.asyncIterator]();
    this.#whyClosed = whyClosed;
    this.close = close;
  }

  static local(node: string, path: string): DigestSource {
    const socket = connect({ path });
    const why = () => Promise.resolve('the engine closed the connection');
    return new DigestSource(node, [socket, socket], why, () => socket.destroy());
  }

  /** Reaches the engine through `kemari relay-digests`. `rsh` is called like ssh, with a host and a shell command. */
  static remote(
    node: string,
    resource: string,
    [program, ...options]: readonly [string, ...string[]],
  ): DigestSource {
    const command = `kemari relay-digests ${shellWord(resource)}`;
    const child = execa(program, [...options, node, command], { reject: false, buffer: { stdout: false } });
    const why = async () => {
      const { stderr, shortMessage } = await child;
      const cause = stderr.replace(/^(?:ocf-exit-reason:|kemari: )/, '') || (shortMessage ?? 'it exited');
      return `${elide(cause, limits.message_characters)}; check that "${program} ${node} kemari --version" works, or use --rsh`;
    };
    return new DigestSource(node, [child.stdin, child.stdout], why, () => {
      child.stdin.end();
      child.kill();
    });
  }

  async sizes(): Promise<number[]> {
    return v.parse(v.array(v.number()), await this.#request({ command: 'sizes' }));
  }

  async digests(disk: number, { offset, bytes }: Extent, block_bytes: number): Promise<string[]> {
    const found = await this.#request({ command: 'digest', disk, offset, bytes, block_bytes });
    return v.parse(v.pipe(v.array(v.string()), v.length(Math.ceil(bytes / block_bytes))), found);
  }

  async #request(body: object): Promise<unknown[]> {
    const failure = (why: string) =>
      new AgentError('refused', `failed to read the copy on ${this.#node}: ${why}`);
    this.#requests.write(`${JSON.stringify({ v: 1, id: 1, ...body })}\n`);
    const { value: line } = await this.#replies.next().catch(() => ({ value: undefined }));
    if (line === undefined) throw failure(await this.#whyClosed());
    const parsed = v.safeParse(reply, parseLine(line));
    if (!parsed.success) throw failure(`unexpected output "${quote(line)}"`);
    if ('error' in parsed.output) throw failure(parsed.output.error);
    return parsed.output.ok;
  }
}
