// Reaches the nodes, runs the steps of a plan, and talks to the operator.
import { stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { isatty } from 'node:tty';
import { execa } from 'execa';
import * as v from 'valibot';
import { monotonic } from '../../common/clock.js';
import { mkdirDurably, writeDurably } from '../../common/durable-file.js';
import { AgentError, elide, messageOf, quote } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { startRelay } from '../../common/line-exchange.js';
import { parseLine } from '../../common/message.js';
import type { Environment } from '../../common/paths.js';
import { printable } from '../../common/printable.js';
import { selfCommand } from '../../common/self-command.js';
import { shellWord } from '../../common/shell-word.js';
import { writeAll } from '../../common/write-all.js';
import { requireRoot } from '../../disks/configured-vm.js';
import { nodeName } from '../../pacemaker/tools.js';
import { show } from '../progress.js';
import { parseRemoteShell, type RemoteShell } from '../rsh-option.js';
import { SHUT_OFF, surveyReply, type NodeReport, type SurveyRequest } from './report.js';
import { Signals } from './signals.js';
import { commandOf, describeStep, type Refusal, type Step } from './step.js';
import { readDomainState } from './virsh.js';

export interface SessionOptions {
  readonly dry_run: boolean;
  readonly yes: boolean;
  readonly json: boolean;
  readonly rsh: readonly string[];
}

export class Session {
  readonly env: Environment;
  readonly me: string;
  /** The limit of the wait for a shutdown. */
  readonly timeout_ms: number;
  readonly signals = new Signals();
  readonly #options: SessionOptions;
  readonly #rsh: RemoteShell;
  #answers: AsyncIterator<string, undefined> | undefined;
  #awaitsShutdown = false;

  private constructor(options: SessionOptions, env: Environment, me: string, timeout_ms: number) {
    [this.#options, this.env, this.me, this.timeout_ms] = [options, env, me, timeout_ms];
    this.#rsh = parseRemoteShell(options.rsh);
  }

  /** @throws AgentError if the command could not be confirmed, or the cluster does not answer */
  static async open(
    command: string,
    options: SessionOptions,
    env: Environment,
    timeout_ms: number = limits.adopt_ms,
  ): Promise<Session> {
    if (!options.yes && !options.dry_run && !isatty(0))
      throw new AgentError('refused', 'standard input is not a terminal: confirm with --yes');
    requireRoot(command);
    // Other users must reach the directories that the command creates. Keys and secrets have explicit modes.
    process.umask(0o022);
    return new Session(options, env, await nodeName(), timeout_ms);
  }

  /** The guest was asked to shut down under libvirt, and has not done so yet. */
  get awaitsShutdown(): boolean {
    return this.#awaitsShutdown;
  }

  get isDryRun(): boolean {
    return this.#options.dry_run;
  }

  /** The arguments of a `kemari release` that reaches the nodes as this command does. */
  releaseArguments(resource: string): string[] {
    return ['release', resource, ...this.#options.rsh.slice(-1).flatMap((rsh) => ['--rsh', rsh])];
  }

  say(...lines: readonly string[]): void {
    print(this.#options.json ? 2 : 1, lines.map((line) => `${printable(line)}\n`).join(''));
  }

  /** Prints the result, if the operator has asked for JSON. */
  report(result: object, steps: readonly Step[]): void {
    const listed = steps.map((step) => ({ node: step.node, command: commandOf(step) }));
    if (this.#options.json) print(1, `${JSON.stringify({ ...result, node: this.me, steps: listed })}\n`);
  }

  /** @returns undefined if the operator cannot be asked */
  async ask(question: string): Promise<string | undefined> {
    if (this.#options.yes || !isatty(0)) return undefined;
    show(`${printable(question)} `);
    if (!this.#answers) {
      const lines = createInterface({ input: process.stdin });
      // Reading from a terminal that has hung up fails. The steps need no input.
      lines.on('error', () => undefined);
      this.#answers = lines[Symbol.asyncIterator]();
    }
    return (await this.#answers.next()).value?.trim().toLowerCase();
  }

  /** @throws AgentError refused */
  async confirm(): Promise<void> {
    if (this.#options.yes || /^y(?:es)?$/.test((await this.ask('Continue? [y/N]')) ?? '')) return;
    throw new AgentError('refused', 'the plan was not confirmed, and nothing was changed');
  }

  /** @throws AgentError if a node does not answer */
  survey(
    nodes: readonly string[],
    request: Omit<SurveyRequest, 'node'>,
  ): Promise<(NodeReport & { readonly node: string })[]> {
    const ask = async (node: string) => {
      const failure = (why: string) => new AgentError('unavailable', `failed to check ${node}: ${why}`);
      const relay =
        node === this.me
          ? startRelay([...selfCommand(), 'relay-survey'])
          : startRelay(
              [...this.#rsh, node, 'kemari relay-survey'],
              `${this.#rsh.join(' ')} ${node} kemari adopt --help`,
            );
      const line = await relay.ask({ ...request, node }, failure).finally(relay.close);
      const reply = v.safeParse(surveyReply, parseLine(line));
      if (!reply.success)
        throw failure(
          `unexpected output "${quote(line)}": make root's login scripts silent there, and install the same release on all nodes`,
        );
      if ('error' in reply.output) throw failure(reply.output.error);
      return { ...reply.output, node };
    };
    return Promise.all(nodes.map(ask));
  }

  /** @throws AgentError at the first step that fails */
  async run(steps: readonly Step[]): Promise<void> {
    for (const step of steps) {
      this.signals.interruption.throwIfAborted();
      this.say(`Running on ${describeStep(step)}`);
      await this.#perform(step).catch((error: unknown) => {
        this.signals.interruption.throwIfAborted();
        const remedy = step.remedy === undefined ? '' : `; ${step.remedy}`;
        const message = `a step failed on ${step.node}: ${messageOf(error)}${remedy}`;
        throw new AgentError('unavailable', message, { cause: error });
      });
    }
  }

  async #perform(step: Step): Promise<void> {
    switch (step.kind) {
      case 'run':
        return this.#shell(step.node, step.command);
      case 'save':
        await mkdirDurably(dirname(step.path), 0o755);
        return writeDurably(step.path, step.text, 0o600);
      case 'copy':
        return this.#shell(step.node, await receiveCommand(step.path, step.replaces), step.path);
      case 'shut-down': {
        const isOff = async () =>
          (await this.signals.query(() => readDomainState(step.domain)))?.state === SHUT_OFF;
        this.#awaitsShutdown = true;
        // The request of an interrupted run may take effect at this moment.
        await this.#shell(step.node, step.command).catch(async (error: unknown) => {
          if (!(await isOff())) throw error;
        });
        const deadline = monotonic() + this.timeout_ms;
        while (!(await isOff())) {
          if (monotonic() >= deadline)
            throw new Error(
              `the guest did not shut down within ${this.timeout_ms / 1000} s, but it may still do so: shut it down from inside, or raise --timeout`,
            );
          await sleep(limits.tick_ms);
        }
        this.#awaitsShutdown = false;
      }
    }
  }

  /**
   * The command is the line that the plan has shown, so a shell runs it on the local node too. A remote shell
   * does not inherit the session's umask.
   */
  #shell(node: string, command: string, inputFile?: string): Promise<void> {
    const shell = node === this.me ? ['sh', '-c'] : [...this.#rsh, node];
    // nohup protects pcs and virsh, whose steps cannot be repeated. Node.js obeys SIGHUP despite nohup.
    return this.signals.change(() => this.#execute([...shell, `umask 022; ${command}`], inputFile));
  }

  async #execute(words: readonly string[], inputFile: string | undefined): Promise<void> {
    const input = inputFile === undefined ? ({ stdin: 'ignore' } as const) : { inputFile };
    const result = await execa('nohup', words, {
      ...input,
      reject: false,
      cancelSignal: this.signals.interruption,
    });
    if (!result.failed) return;
    const output = (result.stderr || result.stdout).replace(/^(?:ocf-exit-reason:|kemari: )/, '').trim();
    throw new Error(elide(output || (result.shortMessage ?? ''), limits.message_characters));
  }
}

/** A terminal that has hung up must not end the command between two steps. */
function print(descriptor: number, text: string): void {
  try {
    writeAll(descriptor, text);
  } catch {
    // The remaining steps matter more than the message.
  }
}

/** The file gets its name only when it is complete, because a lost connection looks like the end of the input. */
async function receiveCommand(path: string, replaces: boolean): Promise<string> {
  const [{ size, mode }, folder] = await Promise.all([stat(path), stat(dirname(path))]);
  const [file, part, directory] = [path, `${path}.kemari-new`, dirname(path)].map(shellWord) as [
    string,
    string,
    string,
  ];
  const octal = (bits: number) => (bits & 0o777).toString(8);
  return [
    `mkdir -p -m ${octal(folder.mode)} ${directory}`,
    `rm -f ${part}`,
    `(umask 077; cat >${part})`,
    `test "$(stat -c %s ${part})" = ${size}`,
    `chmod ${octal(mode)} ${part}`,
    `sync ${part}`,
    `mv ${replaces ? '-f' : '-n'} ${part} ${file}`,
    `sync ${directory}`,
  ].join(' && ');
}

/** @throws AgentError refused, after it has listed all reasons but the last */
export function refuse({ reasons }: Refusal): never {
  for (const reason of reasons.slice(0, -1)) show(`kemari: ${printable(reason)}\n`);
  throw new AgentError('refused', reasons.at(-1) ?? '');
}
