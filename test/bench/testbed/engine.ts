// Runs an engine on a testbed host. The benchmark controls it directly, without a supervisor.
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import * as v from 'valibot';
import type { EngineSpec } from '../../../src/config/engine-spec.js';
import { EngineClient } from '../../../src/engine/client.js';
import type { EngineState, EngineStatus } from '../../../src/engine/messages.js';
import { isInHostVm } from '../../host-vm/host-vm.js';
import { PROJECT } from '../../lab/project.js';
import { waitFor } from '../../lab/wait-for.js';
import type { Machine } from './machine.js';
import type { Testbed } from './testbed.js';

/** The host VM's emulated CPU is slow, and polling takes its time from the engines. */
const SLOWDOWN = isInHostVm() ? 20 : 1;
const START_TIMEOUT_MS = 60_000 * SLOWDOWN;
const STATE_TIMEOUT_MS = 120_000;
const PROMOTE_TIMEOUT_MS = 60_000 * SLOWDOWN;
/** Clock ticks of /proc/PID/stat per second (USER_HZ of x86). */
const TICKS_PER_SECOND = 100;

/** The log entry for a state transition. */
const stateEntry = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ timestamp: v.string(), message: v.literal('state'), state: v.string() }),
);

/** The log entry for a promotion. */
const promotionEntry = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ message: v.literal('promoted'), replayed: v.number() }),
);

/** Cumulative CPU time and current memory use. */
export interface Usage {
  readonly cpu_seconds: number;
  /** Anonymous memory, which excludes the guest RAM shared with QEMU. */
  readonly own_mib: number;
}

/** The prefix of a command that runs with `library` preloaded. */
export function withPreload(library: string | undefined): string[] {
  return library === undefined ? [] : ['env', `LD_PRELOAD=${library}`];
}

export interface Launch extends Pick<Machine, 'preload' | 'environment' | 'dist'> {
  /** A command that executes its remaining arguments in the same process. */
  readonly wrapper?: readonly string[];
}

export class BenchEngine {
  readonly host: string;
  readonly #testbed: Testbed;
  readonly #pid: number;
  readonly #log: string;
  /** Resumes the engine's parent, nsenter, which stops itself when its child is stopped. */
  readonly #resumeParent: () => void;
  readonly #client: EngineClient;

  private constructor(
    host: string,
    testbed: Testbed,
    pid: number,
    log: string,
    client: EngineClient,
    resumeParent: () => void,
  ) {
    this.#resumeParent = resumeParent;
    this.host = host;
    this.#testbed = testbed;
    this.#pid = pid;
    this.#log = log;
    this.#client = client;
  }

  /** Starts the engine and connects to its control socket. */
  static async start(
    testbed: Testbed,
    host: string,
    spec: EngineSpec,
    { preload, environment = [], dist = join(PROJECT, 'dist'), wrapper = [] }: Launch = {},
  ): Promise<BenchEngine> {
    const folder = spec.runtime_dir;
    const [file, log, pidFile] = ['spec.json', 'engine.log', 'pid'].map((name) => join(folder, name)) as [
      string,
      string,
      string,
    ];
    await mkdir(folder, { recursive: true, mode: 0o700 });
    await rm(spec.control_socket, { force: true });
    await writeFile(file, JSON.stringify(spec));
    const script = 'echo $$ >"$1"; exec 2>>"$2" >/dev/null </dev/null; exec "${@:3}"';
    const command = [...wrapper, ...withPreload(preload), join(dist, 'kemari-engine'), '--spec', file];
    const { child } = await testbed
      .host(host)
      .start(['bash', '-c', script, 'engine', pidFile, log, 'env', ...environment, ...command]);
    let ended = false;
    void child.then(() => (ended = true));
    try {
      const client = await waitFor(
        `the engine on ${host}`,
        () =>
          ended ? Promise.reject(new Error('the engine exited')) : EngineClient.open(spec.control_socket),
        { timeout_ms: START_TIMEOUT_MS, interval_ms: 20 * SLOWDOWN },
      );
      return new BenchEngine(host, testbed, Number(await readFile(pidFile, 'utf8')), log, client, () =>
        child.kill('SIGCONT'),
      );
    } catch (error) {
      const lastLine = (await readFile(log, 'utf8').catch(() => '')).trim().split('\n').at(-1);
      throw new Error(`the engine on ${host} did not start: ${lastLine ?? ''}`, { cause: error });
    }
  }

  /** The process id inside the testbed. */
  get pid(): number {
    return this.#pid;
  }

  get runtime_dir(): string {
    return dirname(this.#log);
  }

  get control(): EngineClient {
    return this.#client;
  }

  status(): Promise<EngineStatus> {
    return this.#client.status();
  }

  async promote(mode: 'cold' | 'hot', generation: number): Promise<void> {
    await this.#client.promote(mode, generation, PROMOTE_TIMEOUT_MS);
  }

  /** Waits for `state` and returns the matching status. */
  async reached(state: EngineState): Promise<EngineStatus> {
    let last = '';
    try {
      return await waitFor(
        `${state} on ${this.host}`,
        async () => {
          const status = await this.status();
          last = `${status.role} ${status.state}${status.last_error === null ? '' : `, ${status.last_error}`}`;
          return status.state === state && status;
        },
        { timeout_ms: STATE_TIMEOUT_MS, interval_ms: 10 },
      );
    } catch (error) {
      throw new Error(`the engine on ${this.host} did not reach ${state}; last status: ${last}`, {
        cause: error,
      });
    }
  }

  /** Returns the Unix time at which the engine last entered each state. */
  async stateTimes_ms(): Promise<ReadonlyMap<string, number>> {
    return parseStateTimes(await readFile(this.#log, 'utf8'));
  }

  /** Returns the number of packets that the engine replayed at promotion, before the guest resumed. */
  async replayed(): Promise<number> {
    return parseReplayed(await readFile(this.#log, 'utf8'));
  }

  async usage(): Promise<Usage> {
    const place = this.#testbed.host(this.host);
    const text = await place.run(['cat', `/proc/${this.#pid}/stat`, `/proc/${this.#pid}/status`]);
    return parseUsage(text);
  }

  async signal(name: 'STOP' | 'CONT' | 'KILL'): Promise<void> {
    await this.#testbed.host(this.host).run(['kill', `-${name}`, String(this.#pid)]);
    if (name !== 'STOP') this.#resumeParent();
  }

  /** Simulates a host failure: the engine sends no outdate notice, and its QEMU dies with it. */
  async kill(): Promise<void> {
    this.#client.close();
    await this.signal('KILL');
    await this.exited();
  }

  /** Waits until the process has released all its memory. */
  async exited(): Promise<void> {
    await waitFor(
      `the engine on ${this.host} to exit`,
      async () =>
        (await this.#testbed.host(this.host).exec(['kill', '-0', String(this.#pid)])).exit_code !== 0,
      { timeout_ms: 20_000 * SLOWDOWN, interval_ms: 10 * SLOWDOWN },
    );
  }
}

/** Parses the last entry time of each state from an engine log. */
export function parseStateTimes(log: string): ReadonlyMap<string, number> {
  const times = new Map<string, number>();
  for (const line of log.split('\n')) {
    const entry = v.safeParse(stateEntry, line);
    if (entry.success) times.set(entry.output.state, Date.parse(entry.output.timestamp));
  }
  return times;
}

/** Parses the number of packets replayed at the last promotion from an engine log. */
export function parseReplayed(log: string): number {
  const entries = log.split('\n').flatMap((line) => {
    const entry = v.safeParse(promotionEntry, line);
    return entry.success ? [entry.output.replayed] : [];
  });
  const last = entries.at(-1);
  if (last === undefined) throw new Error('the engine log has no promotion entry');
  return last;
}

/** Reads /proc/PID/stat followed by /proc/PID/status. */
export function parseUsage(text: string): Usage {
  // The command name may contain any character, so parse from the last parenthesis; see proc(5).
  const stat = text.split('\n')[0] ?? '';
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const own_kib = /^RssAnon:\s+(\d+) kB$/m.exec(text)?.[1];
  const ticks = Number(fields[11]) + Number(fields[12]);
  if (own_kib === undefined || Number.isNaN(ticks))
    throw new Error(`failed to parse /proc/PID statistics: ${stat}`);
  return { cpu_seconds: ticks / TICKS_PER_SECOND, own_mib: Number(own_kib) / 1024 };
}
