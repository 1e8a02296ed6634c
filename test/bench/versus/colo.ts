// Runs a guest under QEMU's COLO in compare mode, with the primary on n1 and the secondary on n2.
import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import * as v from 'valibot';
import { waitFor } from '../../lab/wait-for.js';
import { compile } from '../load/compile.js';
import { copySystem } from '../testbed/disks.js';
import { addressOf, macOf, type Machine } from '../testbed/machine.js';
import { guestIsUp } from '../testbed/pair.js';
import { PlainGuest } from '../testbed/plain-guest.js';
import { qmp } from '../testbed/qmp.js';
import type { Testbed } from '../testbed/testbed.js';
import { PORTS, PRIMARY_FILTERS, SECONDARY, coloCommand, coloFiles, type ColoRole } from './colo-command.js';
import { COLO_TIMEOUTS_MS } from './comparison.js';

const START_TIMEOUT_MS = 60_000;
const HOSTS = { primary: 'n1', secondary: 'n2' } as const;
const ROLES = ['primary', 'secondary'] as const;
const coloStatus = v.object({ mode: v.string(), reason: v.string() });

/**
 * Clears the root complex base address (RCBA) of q35's LPC bridge, at offset 0xf0 of PCI function 00:1f.0. QEMU 7.2 maps
 * that window at each load of the device state, and the secondary aborts if it is mapped already. The guests do not use it.
 */
const DISABLE_RCBA = ['o /w 0xcf8 0x8000f8f0', 'o /w 0xcfc 0'];

export interface ColoOptions {
  readonly machine: Machine;
  /** Process id of the protected guest's QEMU. */
  readonly like: number;
  /** Runs after the guest has booted and before COLO starts. */
  readonly prepare: (address: string) => Promise<void>;
}

export class ColoGuest {
  readonly address: string;
  readonly #testbed: Testbed;
  readonly #options: ColoOptions;
  readonly #number: number;
  readonly #name: string;
  readonly #running = new Map<ColoRole, PlainGuest>();

  constructor(testbed: Testbed, options: ColoOptions) {
    this.#testbed = testbed;
    this.#options = options;
    this.#number = options.machine.number + 5;
    this.#name = `c${options.machine.name}`;
    this.address = addressOf(this.#number);
  }

  get isStarted(): boolean {
    return this.#running.size > 0;
  }

  /** Boots the guest and returns when it answers in COLO mode. */
  async start(): Promise<void> {
    const hasDisk = this.#options.machine.disk_mode !== undefined;
    if (hasDisk) await copySystem(this.#files('primary').disk, this.#options.machine.data_image);
    const preload = await compile('colo-preload', this.#testbed.run, ['-shared', '-fPIC']);
    await this.#launch('primary', preload);
    await guestIsUp(this.#testbed, this.address);
    await this.#options.prepare(this.address);
    // Both disks must be equal when COLO starts. COLO resumes the guest.
    await this.#qmp('primary', 'stop');
    for (const line of DISABLE_RCBA)
      await this.#qmp('primary', 'human-monitor-command', { 'command-line': line });
    if (hasDisk) await this.#copyDisk();
    await this.#launch('secondary', preload);
    // The secondary receives its input only from the primary.
    await this.#testbed.host(HOSTS.secondary).run(['ip', 'link', 'set', 'dev', this.#name, 'nomaster']);
    if (hasDisk) await this.#connectDisks();
    for (const filter of PRIMARY_FILTERS) await this.#qmp('primary', 'object-add', filter);
    const capabilities = [{ capability: 'x-colo', state: true }];
    for (const role of ROLES) await this.#qmp(role, 'migrate-set-capabilities', { capabilities });
    await this.#qmp('primary', 'migrate-set-parameters', { 'max-bandwidth': 2 ** 40 });
    await this.#qmp('primary', 'migrate', { uri: `tcp:${SECONDARY}:${PORTS.migration}` });
    await waitFor('COLO mode', () => this.assertProtected().then(() => true), {
      timeout_ms: START_TIMEOUT_MS,
    });
    await this.setCompareTimeout(COLO_TIMEOUTS_MS.colo);
    // The secondary has not translated any guest code yet, so its first replies are late.
    await guestIsUp(this.#testbed, this.address);
  }

  /** Sets how long colo-compare holds an unmatched packet before it requests a checkpoint. */
  async setCompareTimeout(timeout_ms: number): Promise<void> {
    const properties = { compare_timeout: timeout_ms, expired_scan_cycle: timeout_ms / 2 };
    for (const [property, value] of Object.entries(properties))
      await this.#qmp('primary', 'qom-set', { path: '/objects/compare', property, value });
  }

  /** @throws unless both QEMU processes are in COLO mode and have reported no error */
  async assertProtected(): Promise<void> {
    for (const role of ROLES) {
      const { mode, reason } = v.parse(coloStatus, await this.#qmp(role, 'query-colo-status'));
      if (mode !== role) throw new Error(`the ${role} is not in COLO mode (exit reason: ${reason})`);
    }
    // COLO continues after it fails to load a device, but its secondary is then useless.
    if ((await this.lastMessages()).length > 0) throw new Error('the replica is not reliable');
  }

  /** The last line that each QEMU printed, for error messages. */
  async lastMessages(): Promise<string[]> {
    const lines: string[] = [];
    for (const role of ROLES) {
      const log = await readFile(this.#files(role).log, 'utf8').catch(() => '');
      if (log.trim() !== '') lines.push(`${role}: ${log.trim().split('\n').at(-1) ?? ''}`);
    }
    return lines;
  }

  async pause(): Promise<void> {
    for (const guest of this.#running.values()) await guest.pause();
  }

  async resume(): Promise<void> {
    for (const guest of [...this.#running.values()].toReversed()) await guest.resume();
  }

  async end(): Promise<void> {
    for (const [role, guest] of this.#running) {
      await guest.end();
      await this.#testbed.host(HOSTS[role]).run(['ip', 'link', 'delete', 'dev', this.#name]);
    }
    this.#running.clear();
  }

  async #launch(role: ColoRole, preload: string): Promise<void> {
    const { machine, like } = this.#options;
    const { run } = this.#testbed;
    const { disk, log } = this.#files(role);
    const wrapper = ['bash', '-c', 'LD_PRELOAD=$1 exec "${@:3}" 2>"$2"', 'colo', preload, log];
    const guest = await PlainGuest.start(this.#testbed, {
      ...{ name: this.#name, host: HOSTS[role], like, mac: macOf(this.#number), address: this.address },
      disk: machine.disk_mode && disk,
      adapt: (command) => [...wrapper, ...coloCommand(command, role, join(run, this.#name))],
    });
    this.#running.set(role, guest);
    await waitFor(`QMP of the COLO ${role}`, () => this.#qmp(role, 'query-status'), {
      timeout_ms: START_TIMEOUT_MS,
    });
  }

  async #copyDisk(): Promise<void> {
    const { disk, active, hidden } = this.#files('secondary');
    await execa('cp', ['--sparse=always', this.#files('primary').disk, disk]);
    const { size } = await stat(disk);
    for (const overlay of [active, hidden])
      await execa('qemu-img', ['create', '-f', 'qcow2', overlay, String(size)]);
  }

  /** Makes the primary forward its writes to the secondary's image. */
  async #connectDisks(): Promise<void> {
    const server = { host: SECONDARY, port: String(PORTS.nbd) };
    await this.#qmp('secondary', 'nbd-server-start', { addr: { type: 'inet', data: server } });
    await this.#qmp('secondary', 'nbd-server-add', { device: 'parent', writable: true });
    await this.#qmp('primary', 'blockdev-add', {
      ...{ driver: 'replication', mode: 'primary', 'node-name': 'forward' },
      file: { driver: 'nbd', server: { type: 'inet', ...server }, export: 'parent' },
    });
    await this.#qmp('primary', 'x-blockdev-change', { parent: 'disk0', node: 'forward' });
  }

  #files(role: ColoRole): ReturnType<typeof coloFiles> {
    return coloFiles(join(this.#testbed.run, this.#name), role);
  }

  #qmp(role: ColoRole, command: string, args?: object): Promise<unknown> {
    return qmp(this.#files(role).qmp, command, args);
  }
}
