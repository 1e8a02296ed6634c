// Records the events that trace.ts counts, for all processes. A private ftrace instance leaves other tracing unchanged.
import { closeSync, constants, mkdirSync, openSync, readFileSync, rmdirSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { FLUSH_PROBE, SRCU_PROBE, countEvents, type Counts } from './trace.js';

const TRACEFS = '/sys/kernel/tracing';
const GROUP = `kemari_${process.pid}`;
const INSTANCE = join(TRACEFS, 'instances', GROUP);
const BUFFER_KIB = 32_768;
const PROBES = [
  [FLUSH_PROBE, 'kvm_flush_remote_tlbs'],
  [SRCU_PROBE, 'synchronize_srcu'],
  [SRCU_PROBE, 'synchronize_srcu_expedited'],
] as const;
const EVENTS = [GROUP, 'syscalls/sys_enter_ioctl', 'syscalls/sys_exit_ioctl', 'kvm/kvm_page_fault'];

/** Never truncates: that would remove all probes from `kprobe_events`. */
function write(file: string, text: string): void {
  const descriptor = openSync(file, constants.O_WRONLY);
  try {
    writeSync(descriptor, text);
  } finally {
    closeSync(descriptor);
  }
}

export class Tracer {
  readonly #probes = new Set<string>();
  readonly #onExit = (): void => {
    this.close();
  };

  /** Installs the probes. Recording begins at `start`. */
  constructor() {
    try {
      mkdirSync(INSTANCE);
    } catch (error) {
      throw new Error(`failed to create an ftrace instance; mount tracefs at ${TRACEFS}`, { cause: error });
    }
    // Probes outlive the process, so an interrupted run must remove them too.
    process.once('exit', this.#onExit);
    write(join(INSTANCE, 'tracing_on'), '0');
    write(join(INSTANCE, 'buffer_size_kb'), String(BUFFER_KIB));
    for (const [name, symbol] of PROBES) {
      write(join(TRACEFS, 'kprobe_events'), `p:${GROUP}/${name} ${symbol}\n`);
      this.#probes.add(name);
    }
    for (const event of EVENTS) write(join(INSTANCE, 'events', event, 'enable'), '1');
  }

  start(): void {
    write(join(INSTANCE, 'tracing_on'), '1');
  }

  stop(): void {
    write(join(INSTANCE, 'tracing_on'), '0');
  }

  counts(): Counts {
    return countEvents(readFileSync(join(INSTANCE, 'trace'), 'latin1'));
  }

  close(): void {
    process.off('exit', this.#onExit);
    rmdirSync(INSTANCE);
    for (const name of this.#probes) write(join(TRACEFS, 'kprobe_events'), `-:${GROUP}/${name}\n`);
  }
}
