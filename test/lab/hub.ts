// Runs PID 1 of the test cluster's PID namespace. It exits at EOF on stdin, so the cluster stops even if this process
// is killed.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { childOf } from './power/processes.js';

const SHUTDOWN_TIMEOUT_MS = 20_000;

export class Hub {
  /** The PID of the hub's init process in the caller's PID namespace. */
  readonly pid: number;
  /** Resolves when the hub exits. */
  readonly ended: Promise<void>;
  readonly #process: ChildProcess;

  private constructor(process: ChildProcess, pid: number, ended: Promise<void>) {
    this.#process = process;
    this.pid = pid;
    this.ended = ended;
  }

  /** Starts `script`, which must exit at EOF on stdin. Its output goes to the run directory. */
  static async start(run: string, script: readonly string[]): Promise<Hub> {
    const log = await open(join(run, 'hub.log'), 'a');
    const process = spawn(
      'unshare',
      [
        ...['--mount', '--propagation', 'private', '--net', '--pid', '--fork', '--kill-child=SIGKILL'],
        ...['--mount-proc', ...script],
      ],
      // Detach so that Ctrl-C reaches only the parent, which then shuts the cluster down.
      { stdio: ['pipe', log.fd, log.fd], detached: true },
    );
    const ended = once(process, 'exit').then(() => undefined);
    await log.close();
    if (process.pid === undefined) throw new Error('failed to start unshare: install util-linux');
    return new Hub(process, await childOf(process.pid), ended);
  }

  /** Stops the hub and waits for it to exit. */
  async stop(): Promise<void> {
    this.#process.stdin?.end();
    const timer = setTimeout(() => this.#process.kill('SIGKILL'), SHUTDOWN_TIMEOUT_MS);
    await this.ended;
    clearTimeout(timer);
  }
}
