// A test cluster as pcs sets it up, with a slow fence device, witnesses and guests that serve clients.
import { cp, mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Plan } from '../../../src/tune/plan.js';
import { bootAndRecount, shutDownAndCheckDisk } from '../../chaos/databases.js';
import { setUpWitnesses, witnessParameter } from '../../lab/kemari/witness.js';
import type { Lab } from '../../lab/lab.js';
import { PROJECT } from '../../lab/project.js';
import type { LabOptions } from '../../lab/settings.js';
import { assertConnectionIntact, type Answer } from '../../lab/traffic/answers.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { WriteVerifier, capBackoff } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { REAL_SITE, TunedFleet, WAIT } from '../density/tuned-fleet.js';
import { createLargeGuest, scatterWrites } from './large-guest.js';

/** A resource that is no VM. It requires fencing, as resources do by default. */
export const OTHER = 'other';
/** The pause between requests, which adds to each gap. The further guests get fewer requests, to save CPU time. */
const INTERVAL_US = { first: 10_000, further: 100_000 };
const WRITE_PAUSE_S = 0.2;

/** Small guests with replicated disks, one large guest with such a disk, or one database guest with a shared disk. */
export type GuestKind = 'small' | 'large' | 'shared';

/** A connection whose gaps are measured. */
interface Client {
  readonly answers: readonly Pick<Answer, 'arrived_ms'>[];
  /** Waits for `count` more answers. */
  answered(count: number): Promise<void>;
}

export class OutageCluster extends TunedFleet {
  readonly kind: GuestKind;
  /** The directory that `keepLogs` fills. */
  readonly logs: string;
  /** One connection to each guest. It stays open through all rounds. */
  readonly clients: Client[] = [];
  readonly #traffics: Traffic[] = [];

  private constructor(lab: Lab, name: string, kind: GuestKind) {
    super(lab);
    this.kind = kind;
    this.logs = join(PROJECT, 'cache/bench/logs', name);
  }

  /** Runs `work` on a new cluster with one guest. Then checks that no reply and no write was lost. */
  static async with(
    name: string,
    { kind, ...options }: LabOptions & { readonly kind: GuestKind },
    work: (cluster: OutageCluster) => Promise<void>,
  ): Promise<void> {
    const { lab } = await ProtectedGuest.hosts({ ...options, ...REAL_SITE, kvm_strategy: kind === 'large' });
    const cluster = new OutageCluster(lab, name, kind);
    try {
      await rm(cluster.logs, { recursive: true, force: true });
      await setUpWitnesses(lab);
      await cluster.run(['pcs', 'resource', 'create', OTHER, 'ocf:pacemaker:Dummy']);
      const verify = await {
        small: () => cluster.#startClients(),
        large: () => cluster.#startLargeGuest(),
        shared: () => cluster.#startDatabase(),
      }[kind]();
      await work(cluster);
      await verify();
    } catch (error) {
      throw new Error(`the logs are in ${cluster.logs}`, { cause: error });
    } finally {
      await cluster.keepLogs().finally(() => lab.down());
    }
  }

  /** Creates a small guest if the cluster has no guest. Returns the check that ends the run. */
  async #startClients(): Promise<() => Promise<void>> {
    await this.growTo(1);
    const writer = await WriteVerifier.open(this.lab, 'file', { pause_s: WRITE_PAUSE_S });
    return async () => {
      await writer.close();
      for (const traffic of this.#traffics) assertConnectionIntact(await traffic.stop());
    };
  }

  /** Like `#startClients`. */
  async #startLargeGuest(): Promise<() => Promise<void>> {
    const guest = await createLargeGuest(this.lab);
    this.guests.push(guest);
    const checkRam = await scatterWrites(guest);
    const checkClients = await this.#startClients();
    return async () => {
      await checkClients();
      await checkRam();
    };
  }

  /** Like `#startClients`. Each answer of this guest is a commit of PostgreSQL. */
  async #startDatabase(): Promise<() => Promise<void>> {
    const guest = new ProtectedGuest(this.lab);
    await guest.createWithDatabases('shared');
    this.guests.push(guest);
    await capBackoff(this.lab);
    const writer = await WriteVerifier.open(this.lab, 'PostgreSQL', { pause_s: INTERVAL_US.first / 1e6 });
    this.clients.push({ answers: writer.answers, answered: (count) => writer.waitForEntries(count) });
    return async () => {
      await this.ready();
      await writer.close();
      await shutDownAndCheckDisk(guest, 'shared');
      await bootAndRecount(guest, [writer]);
    };
  }

  /** Also connects to the new guests. */
  override async growTo(count: number): Promise<void> {
    const { lab, guests, clients } = this;
    await super.growTo(count);
    for (const { address } of guests.slice(clients.length)) {
      const interval_us = clients.length === 0 ? INTERVAL_US.first : INTERVAL_US.further;
      const traffic = await Traffic.start(lab, { address, interval_us });
      this.#traffics.push(traffic);
      clients.push({ answers: traffic.answers.list, answered: (count) => traffic.answered(count) });
    }
  }

  /** Sets or removes the parameter `witness`, and changes nothing else. */
  async useWitness(isUsed: boolean): Promise<void> {
    const parameter = `witness=${isUsed ? witnessParameter(this.lab) : ''}`;
    for (const { resource } of this.guests)
      await this.run(['pcs', 'resource', 'update', resource, parameter]);
    this.usesWitness = isUsed;
  }

  /** The longest gap that `kemari tune` expects for any guest, with the present settings. */
  async predicted_ms(lost: 'primary' | 'secondary'): Promise<number> {
    await this.ready();
    const { vms } = JSON.parse(await this.run(['kemari', 'tune', '--json'])) as Pick<Plan, 'vms'>;
    return Math.max(...vms.map(({ now }) => now[lost].total_ms));
  }

  /** With `clone-max=2`, Pacemaker must start an instance on the spare node after a failure. */
  async limitInstances(isLimited: boolean): Promise<void> {
    for (const { resource } of this.guests)
      await this.run(['pcs', 'resource', 'meta', `${resource}-clone`, `clone-max=${isLimited ? 2 : ''}`]);
    await this.lab.idle('n1');
  }

  /** Moves the resource `OTHER` to `node`. */
  async placeOther(node: string): Promise<void> {
    await this.constrain(`<rsc_location id="${OTHER}-node" rsc="${OTHER}" node="${node}" score="INFINITY"/>`);
    const runsThere = async () =>
      (await this.lab.status(node)).instances.some(
        (one) => one.resource === OTHER && one.node === node && one.role === 'Started',
      );
    await waitFor(`${OTHER} to run on ${node}`, runsThere, WAIT);
    await this.lab.idle(node);
  }

  /** Copies the logs and the scheduler's inputs of all nodes. They cover all rounds so far. */
  async keepLogs(): Promise<void> {
    const { lab, logs } = this;
    await mkdir(logs, { recursive: true });
    // Not every file exists on every cluster.
    const copy = (from: string, to: string) =>
      cp(from, join(logs, to), { recursive: true }).catch(() => undefined);
    for (const file of ['events.jsonl', 'qnetd.log', 'tune.log', 'witness.log'])
      await copy(join(lab.run, file), file);
    for (const node of lab.nodes) {
      await copy(lab.onDisk(node, '/var/log'), node);
      await copy(lab.onDisk(node, '/var/lib/pacemaker/pengine'), join(node, 'pengine'));
    }
  }
}
