// Runs commands on a test node or in a network namespace.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';

const EXEC_TIMEOUT_MS = 120_000;
const ENVIRONMENT = {
  PATH: '/usr/sbin:/usr/bin:/sbin:/bin',
  HOME: '/root',
  LANG: 'C.UTF-8',
  // stdin is a socket, so a top-level bash would assume a remote login and read ~/.bashrc.
  SHLVL: '1',
};

/** The result of a command, which may have a non-zero exit code. */
export interface ExecResult {
  readonly exit_code: number | undefined;
  readonly stdout: string;
  readonly stderr: string;
}

export interface ExecOptions {
  readonly input?: string;
  readonly timeout_ms?: number;
}

const enterHub = (hubPid: number) => ['--target', String(hubPid), '--mount', '--pid', '--net', '--'];

export class Place {
  readonly name: string;
  /** Returns the nsenter arguments for this host. */
  readonly #enter: () => Promise<string[]>;

  private constructor(name: string, enter: () => Promise<string[]>) {
    this.name = name;
    this.#enter = enter;
  }

  static node(run: string, hubPid: number, name: string): Place {
    return new Place(name, async () => {
      // Read each time: every boot has a new PID 1, and a node without power has none.
      const init = await readFile(join(run, `${name}.pid`), 'utf8').catch(() => {
        throw new Error(`${name} is off`);
      });
      return [
        ...enterHub(hubPid),
        ...['nsenter', '--target', init.trim(), '--mount', '--uts', '--ipc', '--net', '--pid', '--'],
      ];
    });
  }

  /** Returns the hub, which has the bridges and the power controller. */
  static hub(hubPid: number): Place {
    return new Place('hub', () => Promise.resolve(enterHub(hubPid)));
  }

  /** Returns a named network namespace inside the hub. */
  static namespace(hubPid: number, name: string): Place {
    return new Place(name, () => Promise.resolve([...enterHub(hubPid), 'ip', 'netns', 'exec', name]));
  }

  /** Runs a command and waits up to `timeout_ms` for it to exit. */
  async exec(command: readonly string[], options: ExecOptions = {}): Promise<ExecResult> {
    const seconds = (options.timeout_ms ?? EXEC_TIMEOUT_MS) / 1000;
    // Apply the timeout inside the namespace: nsenter does not forward signals to its child.
    const limited = ['timeout', '--kill-after=1', String(seconds), ...command];
    const result = await execa('nsenter', [...(await this.#enter()), ...limited], {
      env: ENVIRONMENT,
      extendEnv: false,
      reject: false,
      input: options.input ?? '',
    });
    return { exit_code: result.exitCode, stdout: result.stdout, stderr: result.stderr };
  }

  /** Like `exec`, but returns stdout and throws if the command fails. */
  async run(command: readonly string[], options: ExecOptions = {}): Promise<string> {
    const { exit_code, stdout, stderr } = await this.exec(command, options);
    if (exit_code === 0) return stdout;
    throw new Error(
      `${command.join(' ')} on ${this.name}: exit ${exit_code ?? 'by a signal'}: ${stderr}\n${stdout}`.trim(),
    );
  }

  /**
   * Starts a background command. The command must exit at EOF on stdin, which occurs when this process exits.
   */
  async start(command: readonly string[]) {
    const child = execa('nsenter', [...(await this.#enter()), ...command], {
      env: ENVIRONMENT,
      extendEnv: false,
      reject: false,
      buffer: false,
      stdin: 'pipe',
      stderr: 'inherit',
    });
    // Wrap the child: it is a promise, so returning it directly would wait for its exit.
    return { child };
  }
}
