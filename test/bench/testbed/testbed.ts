// The benchmark testbed: two hosts and a client in isolated network namespaces, without a cluster stack. See hub.sh
// for cleanup.
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { makeSyncKey } from '../../../src/config/sync-key.js';
import { Hub } from '../../lab/hub.js';
import { Place } from '../../lab/place.js';
import { PROJECT } from '../../lab/project.js';
import { findRamMismatch } from '../../lab/scrub.js';
import { waitFor } from '../../lab/wait-for.js';
import { compile } from '../load/compile.js';
import { syncKeyOf } from './machine.js';

export const PROGRAMS = ['ask', 'await', 'bulk', 'sink', 'tell'] as const;
export type Program = (typeof PROGRAMS)[number];

export class Testbed {
  /** Run folder: sockets, logs and consoles. */
  readonly run: string;
  /** The client host that connects to the guests. */
  readonly client: Place;
  readonly #hub: Hub;
  readonly #hosts: ReadonlyMap<string, Place>;
  #down: Promise<void> | undefined;

  private constructor(run: string, hub: Hub) {
    this.run = run;
    this.#hub = hub;
    this.client = Place.namespace(hub.pid, 'client');
    this.#hosts = new Map(['n1', 'n2'].map((name) => [name, Place.namespace(hub.pid, name)]));
  }

  /** Builds the load generators and starts the testbed. */
  static async up(): Promise<Testbed> {
    const run = await mkdtemp(join(tmpdir(), 'kemari-bench-'));
    // Both hosts use the same replication key.
    await Promise.all([makeSyncKey(syncKeyOf(run), false), ...PROGRAMS.map((name) => compile(name, run))]);
    const testbed = new Testbed(run, await Hub.start(run, [join(PROJECT, 'test/bench/testbed/hub.sh')]));
    try {
      await waitFor(
        'the namespaces of the benchmark',
        async () =>
          (await testbed.client.exec(['ip', 'addr', 'show', 'dev', 'eth0', 'up'])).stdout.includes('10.77.3'),
        { timeout_ms: 120_000 },
      );
      return testbed;
    } catch (error) {
      const log = await readFile(join(run, 'hub.log'), 'utf8').catch(() => '');
      await testbed.down();
      throw new Error(`failed to create the testbed namespaces: ${log}`, { cause: error });
    }
  }

  host(name: string): Place {
    const place = this.#hosts.get(name);
    if (!place) throw new Error(`there is no host ${name}`);
    return place;
  }

  /** Path of a load generator. */
  program(name: Program): string {
    return join(this.run, name);
  }

  /** Runs a load generator on the client and returns the JSON objects that it prints. */
  async load(program: Program, args: readonly (string | number)[]): Promise<unknown[]> {
    const output = await this.client.run([this.program(program), ...args.map(String)]);
    return output.split('\n').map((line): unknown => JSON.parse(line));
  }

  /** Removes all processes and networks of the testbed. Idempotent. @throws after a RAM mismatch */
  down({ keepLogs = false } = {}): Promise<void> {
    this.#down ??= (async () => {
      const mismatch = await findRamMismatch([this.run]);
      await this.#hub.stop();
      if (mismatch) throw mismatch;
      if (!keepLogs) await rm(this.run, { recursive: true, force: true });
    })();
    return this.#down;
  }
}
