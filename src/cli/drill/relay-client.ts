// Runs `kemari relay-drill` on this node, or on another one through a remote shell.
import { createInterface } from 'node:readline';
import type { Writable } from 'node:stream';
import { execa } from 'execa';
import * as v from 'valibot';
import { AgentError, elide, quote } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { parseLine } from '../../common/message.js';
import { selfCommand } from '../../common/self-command.js';
import type { RemoteShell } from '../rsh-option.js';
import { relayReply, type RelayRequest, type RelayState } from './protocol.js';

export class RelayClient {
  readonly #node: string;
  readonly #requests: Writable;
  readonly #replies: AsyncIterator<string, undefined>;
  readonly #whyClosed: () => Promise<string>;
  readonly close: () => void;

  /** @param rsh undefined for this node */
  constructor(node: string, rsh: RemoteShell | undefined) {
    const [program, ...args] = rsh ? [...rsh, node, 'kemari relay-drill'] : [...selfCommand(), 'relay-drill'];
    const child = execa(program, args, { reject: false, buffer: { stdout: false } });
    const lines = createInterface({ input: child.stdout }).on('error', () => undefined);
    child.stdout.once('close', () => {
      lines.close();
    });
    this.#node = node;
    this.#requests = child.stdin.on('error', () => undefined);
    this.#replies = lines[Symbol.asyncIterator]();
    this.#whyClosed = async () => {
      const { stderr, shortMessage } = await child;
      const cause = elide(
        stderr.replace(/^(?:ocf-exit-reason:|kemari: )/, '') || (shortMessage ?? 'it exited'),
        limits.message_characters,
      );
      if (!rsh) return cause;
      return `${cause}; check that "${rsh.join(' ')} ${node} kemari drill --help" works, or use --rsh`;
    };
    this.close = () => {
      child.stdin.end();
      child.kill();
      lines.close();
    };
  }

  /** @throws AgentError refused: the request had no effect; unavailable: its effect is unknown */
  async request(request: RelayRequest): Promise<RelayState> {
    const unreachable = (why: string) =>
      new AgentError('unavailable', `failed to run the drill on ${this.#node}: ${why}`);
    this.#requests.write(`${JSON.stringify(request)}\n`);
    const { value: line } = await this.#replies.next().catch(() => ({ value: undefined }));
    if (line === undefined) throw unreachable(await this.#whyClosed());
    const reply = v.safeParse(relayReply, parseLine(line));
    if (!reply.success)
      throw unreachable(`unexpected output "${quote(line)}": make root's login scripts silent there`);
    if ('error' in reply.output)
      throw new AgentError('refused', `${this.#node} refused the drill: ${reply.output.error}`);
    return reply.output;
  }
}
