// An emulated host of a site. It has a watchdog and a disk that survives a reset.
import { existsSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { nodeAddress } from '../../lab/networks.js';
import type { ExecOptions, ExecResult, Place } from '../../lab/place.js';
import { PROJECT } from '../../lab/project.js';
import { waitFor } from '../../lab/wait-for.js';

/** The clocks of all hosts run this many times more slowly, so that the default timeouts suit the emulator. */
export const SLOWDOWN = 4;
export const WAIT = { timeout_ms: 900_000, interval_ms: 1000 };

/** An event of QEMU, such as `RESET` or `WATCHDOG`. */
export interface EmulatorEvent {
  readonly event: string;
  /** The time on the test's machine. */
  readonly time_ms: number;
}

const quote = (word: string) => `'${word.replaceAll("'", String.raw`'\''`)}'`;

export class Host {
  readonly name: string;
  /** Contains the host's disk and logs. */
  readonly folder: string;
  readonly #number: number;
  readonly #hub: Place;
  readonly #run: string;
  readonly #started_ms: number;

  constructor(hub: Place, run: string, started_ms: number, name: string, number: number) {
    this.name = name;
    this.folder = join(run, name);
    this.#number = number;
    this.#hub = hub;
    this.#run = run;
    this.#started_ms = started_ms;
  }

  get isOn(): boolean {
    return existsSync(join(this.folder, 'pid'));
  }

  /** Returns before the host has booted. Its clock agrees with the slow clocks of the other hosts. */
  async powerOn(): Promise<void> {
    const now = new Date(this.#started_ms + (Date.now() - this.#started_ms) / SLOWDOWN);
    await this.#hub.run([
      ...['bash', join(PROJECT, 'test/host-vm/site/power-on.sh'), this.#run, this.name],
      ...[String(this.#number), String(SLOWDOWN), now.toISOString().replace(/\..*/, '')],
    ]);
  }

  /** Kills the emulator, and waits until it has ended. */
  async cutPower(): Promise<void> {
    const file = join(this.folder, 'pid');
    const script = 'kill -KILL "$0"; while [ -e "/proc/$0" ]; do sleep 0.05; done';
    await this.#hub.run(['sh', '-ec', script, (await readFile(file, 'utf8')).trim()]);
    await rm(file);
  }

  /** Stops the kernel for good, while the emulator's watchdog keeps counting. */
  async freeze(): Promise<void> {
    const panics = async () => (await this.log('console')).split('end Kernel panic').length;
    const before = await panics();
    const script = 'sysctl -q kernel.panic=0; (sleep 1; echo c >/proc/sysrq-trigger) >/dev/null 2>&1 &';
    await this.run(['sh', '-ec', script]);
    await waitFor(`the kernel of ${this.name} to hang`, async () => (await panics()) > before, {
      ...WAIT,
      interval_ms: 100,
    });
  }

  /** Waits until the host accepts commands, and returns its boot ID. */
  booted(): Promise<string> {
    return waitFor(`${this.name} to boot`, () => this.bootId(), WAIT);
  }

  bootId(): Promise<string> {
    return this.run(['cat', '/proc/sys/kernel/random/boot_id']);
  }

  /** Returns the output of all boots. Also works while the host is off. */
  log(name: 'console' | 'journal'): Promise<string> {
    return readFile(join(this.folder, `${name}.log`), 'utf8');
  }

  async events(): Promise<EmulatorEvent[]> {
    return (await this.#messages()).flatMap((line) => {
      const { event, timestamp } = JSON.parse(line) as {
        event?: string;
        timestamp: { seconds: number; microseconds: number };
      };
      if (event === undefined || event === 'RTC_CHANGE' || event === 'VSERPORT_CHANGE') return [];
      return { event, time_ms: timestamp.seconds * 1000 + timestamp.microseconds / 1000 };
    });
  }

  /** Runs a command through SSH. `timeout_ms` is a time on the host's slow clock. */
  async exec(command: readonly string[], options: ExecOptions = {}): Promise<ExecResult> {
    // A login takes seconds, so the commands of one boot share a connection.
    const boot = (await this.#messages()).filter((line) => /"QMP"|"RESET"/.test(line)).length;
    const settings = [
      ...['ControlMaster=auto', `ControlPath=${this.folder}/ssh-${boot}`, 'ControlPersist=yes'],
      ...['BatchMode=yes', 'StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null', 'LogLevel=ERROR'],
      ...[
        'ConnectTimeout=60',
        'ServerAliveInterval=10',
        'ServerAliveCountMax=30',
        'KexAlgorithms=curve25519-sha256',
      ],
    ];
    return this.#hub.exec(
      [
        ...['ssh', '-F', '/dev/null', '-i', join(this.#run, 'srv/id_ed25519')],
        ...settings.flatMap((setting) => ['-o', setting]),
        ...[`root@${nodeAddress('mgmt', this.#number)}`, command.map(quote).join(' ')],
      ],
      { ...options, timeout_ms: (options.timeout_ms ?? WAIT.timeout_ms / SLOWDOWN) * SLOWDOWN },
    );
  }

  /** Like `exec`, but returns stdout and throws if the command fails. */
  async run(command: readonly string[], options: ExecOptions = {}): Promise<string> {
    const { exit_code, stdout, stderr } = await this.exec(command, options);
    if (exit_code === 0) return stdout;
    throw new Error(`${command.join(' ')} on ${this.name}: exit ${exit_code}: ${stderr}\n${stdout}`.trim());
  }

  /** The complete lines that the emulator has written to its monitor. */
  async #messages(): Promise<string[]> {
    return (await readFile(join(this.folder, 'qmp.jsonl'), 'utf8')).split('\n').slice(0, -1);
  }
}
