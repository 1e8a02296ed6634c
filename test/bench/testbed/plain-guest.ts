// The unprotected guest: plain QEMU on a TAP device (vhost off), with the protected guest's own command line.
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Place } from '../../lab/place.js';
import { waitFor } from '../../lab/wait-for.js';
import { plainCommand } from './plain-command.js';
import type { Testbed } from './testbed.js';

const START_TIMEOUT_MS = 20_000;
/**
 * Runs QEMU under a shell that keeps running during SIGSTOP and suppresses the "Killed" message. QEMU exits with the
 * testbed when this process exits.
 */
const START = '"${@:2}" & echo $! >"$1"; wait $! 2>/dev/null';

export interface PlainOptions {
  readonly name: string;
  readonly host: string;
  readonly mac: string;
  readonly address: string;
  /** Its disk, if it has one. */
  readonly disk?: string | undefined;
  /** Changes the QEMU command line. */
  readonly adapt?: (command: readonly string[]) => readonly string[];
  /** Process id of the protected guest's QEMU, on the same host. */
  readonly like: number;
}

export class PlainGuest {
  readonly address: string;
  readonly #host: Place;
  readonly #command: readonly string[];
  readonly #pidFile: string;
  #pid = 0;
  /** Resolves when QEMU exits. */
  #ended: Promise<unknown> = Promise.resolve();

  private constructor(host: Place, address: string, command: readonly string[], pidFile: string) {
    this.#host = host;
    this.address = address;
    this.#command = command;
    this.#pidFile = pidFile;
  }

  static async start(testbed: Testbed, options: PlainOptions): Promise<PlainGuest> {
    const { name, mac, address } = options;
    const host = testbed.host(options.host);
    const args = (await host.run(['cat', `/proc/${options.like}/cmdline`])).split('\0');
    const command = plainCommand(args.slice(0, -1), {
      ...{ tap: name, mac, address, disk: options.disk },
      console_log: join(testbed.run, `${name}.console`),
    });
    await host.run(['ip', 'tuntap', 'add', 'dev', name, 'mode', 'tap']);
    await host.run(['ip', 'link', 'set', 'dev', name, 'master', 'br0', 'up']);
    const adapted = options.adapt?.(command) ?? command;
    const guest = new PlainGuest(host, address, adapted, join(testbed.run, `${name}.pid`));
    await guest.#boot();
    return guest;
  }

  async #boot(): Promise<void> {
    await rm(this.#pidFile, { force: true });
    const { child } = await this.#host.start(['bash', '-c', START, 'plain', this.#pidFile, ...this.#command]);
    this.#ended = child.then(() => undefined);
    this.#pid = await waitFor(
      'the unprotected QEMU',
      async () => Number(await readFile(this.#pidFile, 'utf8').catch(() => '')) || undefined,
      { timeout_ms: START_TIMEOUT_MS, interval_ms: 10 },
    );
  }

  /** The process id inside the testbed. */
  get pid(): number {
    return this.#pid;
  }

  /** Kills and restarts QEMU. */
  async reboot(): Promise<void> {
    await this.end();
    await this.#boot();
  }

  /**
   * Pauses QEMU with SIGSTOP. After a QMP stop during incoming traffic, QEMU sometimes stops reading its TAP device.
   */
  pause(): Promise<void> {
    return this.#signal('STOP');
  }

  resume(): Promise<void> {
    return this.#signal('CONT');
  }

  async end(): Promise<void> {
    // QEMU may have exited already.
    await this.#host.exec(['kill', '-KILL', String(this.#pid)]);
    await this.#ended;
  }

  async #signal(name: 'STOP' | 'CONT'): Promise<void> {
    await this.#host.run(['kill', `-${name}`, String(this.#pid)]);
  }
}
