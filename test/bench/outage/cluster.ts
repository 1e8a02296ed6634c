// A test cluster as pcs sets it up, with a slow fence device, witnesses and guests that serve clients.
import { appendFile, cp, mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Plan } from '../../../src/tune/plan.js';
import { bootAndRecount, shutDownAndCheckDisk } from '../../chaos/databases.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { setUpWitnesses, witnessParameter } from '../../lab/kemari/witness.js';
import type { Lab } from '../../lab/lab.js';
import { startPcsd } from '../../lab/pcsd.js';
import { PROJECT } from '../../lab/project.js';
import { hasVote } from '../../lab/qnetd.js';
import type { LabOptions } from '../../lab/settings.js';
import { loadThresholdApplied } from '../../lab/throttle.js';
import { assertConnectionIntact, type Answer } from '../../lab/traffic/answers.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { VERIFIER_DISK_SIZE, WriteVerifier, capBackoff } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, type DiskMode } from '../../scenarios/protected-guest.js';
import { GUEST_MIB, placementOf, type Placement } from '../density/fleet.js';

const FENCE_DURATION_S = 10;
export const WAIT = { timeout_ms: 300_000, interval_ms: 500 };
/** A resource that is no VM. It requires fencing, as resources do by default. */
export const OTHER = 'other';
/** The pause between requests, which adds to each gap. The further guests get fewer requests, to save CPU time. */
const INTERVAL_US = { first: 10_000, further: 100_000 };
const WRITE_PAUSE_S = 0.2;

/** A connection whose gaps are measured. */
interface Client {
  readonly answers: readonly Pick<Answer, 'arrived_ms'>[];
  /** Waits for `count` more answers. */
  answered(count: number): Promise<void>;
}

export class OutageCluster {
  readonly lab: Lab;
  /** Selects small guests with replicated disks, or one database guest with a shared disk. */
  readonly disk: DiskMode;
  /** The directory that `keepLogs` fills. */
  readonly logs: string;
  readonly guests: ProtectedGuest[] = [];
  /** One connection to each guest. It stays open through all rounds. */
  readonly clients: Client[] = [];
  readonly #traffics: Traffic[] = [];
  #usesWitness = false;

  private constructor(lab: Lab, name: string, disk: DiskMode) {
    this.lab = lab;
    this.disk = disk;
    this.logs = join(PROJECT, 'cache/bench/logs', name);
  }

  /** Runs `work` on a new cluster with one guest. Then checks that no reply and no write was lost. */
  static async with(
    name: string,
    { disk, ...options }: LabOptions & { readonly disk: DiskMode },
    work: (cluster: OutageCluster) => Promise<void>,
  ): Promise<void> {
    const { lab } = await ProtectedGuest.hosts({
      ...options,
      default_timers: true,
      fence_duration_s: FENCE_DURATION_S,
    });
    const cluster = new OutageCluster(lab, name, disk);
    try {
      await rm(cluster.logs, { recursive: true, force: true });
      await setUpWitnesses(lab);
      await cluster.#run(['pcs', 'resource', 'create', OTHER, 'ocf:pacemaker:Dummy']);
      const verify = await (disk === 'shared' ? cluster.#startDatabase() : cluster.#startSmallGuest());
      await work(cluster);
      await verify();
    } catch (error) {
      throw new Error(`the logs are in ${cluster.logs}`, { cause: error });
    } finally {
      await cluster.keepLogs().finally(() => lab.down());
    }
  }

  /** Returns the check that ends the run. */
  async #startSmallGuest(): Promise<() => Promise<void>> {
    await this.growTo(1);
    const writer = await WriteVerifier.open(this.lab, 'file', { pause_s: WRITE_PAUSE_S });
    return async () => {
      await writer.close();
      for (const traffic of this.#traffics) assertConnectionIntact(await traffic.stop());
    };
  }

  /** Like `#startSmallGuest`. Each answer of this guest is a commit of PostgreSQL. */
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

  /** Adds guests with replicated disks until there are `count`, and connects to them. */
  async growTo(count: number): Promise<void> {
    const { lab, guests, clients } = this;
    // The new guests have no witness until the next `tune`.
    this.#usesWitness = false;
    while (guests.length < count) {
      const number = guests.length + 1;
      const guest = new ProtectedGuest(lab, number);
      const disk = { source: `/var/lib/${guest.resource}.img` };
      for (const node of lab.nodes)
        await lab.node(node).run(['truncate', '-s', VERIFIER_DISK_SIZE, disk.source]);
      await writeDomain(lab, guest.resource, domainXml({ number, memory_mib: GUEST_MIB, disk }));
      await this.#run(createCommand(guest.resource, { disk_mode: 'replicated' }));
      guests.push(guest);
    }
    await this.#protected();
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
      await this.#run(['pcs', 'resource', 'update', resource, parameter]);
    this.#usesWitness = isUsed;
  }

  /** Runs `kemari tune --apply`, and appends its output to tune.log. */
  async tune(...options: string[]): Promise<void> {
    await this.ready();
    await startPcsd(this.lab);
    // The command reloads one VM after the other.
    const timeout_ms = WAIT.timeout_ms * this.guests.length;
    const command = ['kemari', 'tune', '--apply', '--json', ...options];
    const output = await this.lab.node('n1').run(command, { timeout_ms });
    await appendFile(join(this.lab.run, 'tune.log'), `${output}\n`);
    const refusal = (JSON.parse(output) as Pick<Plan, 'advice'>).advice.find(({ refused }) => refused);
    if (refusal) throw new Error(`kemari tune refused a change: ${refusal.reason}`);
    await loadThresholdApplied(this.lab);
    this.#usesWitness = true;
  }

  /** The longest gap that `kemari tune` expects for any guest, with the present settings. */
  async predicted_ms(lost: 'primary' | 'secondary'): Promise<number> {
    await this.ready();
    const { vms } = JSON.parse(await this.#run(['kemari', 'tune', '--json'])) as Pick<Plan, 'vms'>;
    return Math.max(...vms.map(({ now }) => now[lost].total_ms));
  }

  /** With `clone-max=2`, Pacemaker must start an instance on the spare node after a failure. */
  async limitInstances(isLimited: boolean): Promise<void> {
    for (const { resource } of this.guests)
      await this.#run(['pcs', 'resource', 'meta', `${resource}-clone`, `clone-max=${isLimited ? 2 : ''}`]);
    await this.lab.idle('n1');
  }

  /** Waits for a steady state: all nodes are online and idle, and each guest is protected and, if it can be, armed. */
  async ready(): Promise<Placement[]> {
    const { lab } = this;
    await this.#protected();
    if (lab.settings.qdevice)
      for (const node of lab.nodes)
        await waitFor(`the vote for ${node}`, () => hasVote(lab.node(node)), WAIT);
    if (this.#usesWitness) await waitFor('all pairs to be armed', () => this.#areArmed(), WAIT);
    await lab.idle('n1');
    return this.#protected();
  }

  /** Moves each of these guests to its secondary, with the constraints that `pcs resource move` uses. */
  async switchOver(placements: readonly Placement[]): Promise<void> {
    if (placements.length === 0) return;
    const constraints = placements.map(
      ({ guest: { resource }, secondary }) =>
        `<rsc_location id="cli-prefer-${resource}-clone" rsc="${resource}-clone" role="Promoted" node="${secondary}" score="INFINITY"/>`,
    );
    await this.#constrain(constraints.join(''));
    for (const { guest, secondary } of placements) await guest.promotedOn(secondary, WAIT.timeout_ms);
    await this.#run([
      ...['cibadmin', '--delete-all', '--force'],
      ...['--xpath', '//rsc_location[starts-with(@id, "cli-prefer-")]'],
    ]);
  }

  /** Moves the resource `OTHER` to `node`. */
  async placeOther(node: string): Promise<void> {
    await this.#constrain(
      `<rsc_location id="${OTHER}-node" rsc="${OTHER}" node="${node}" score="INFINITY"/>`,
    );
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

  /** Reads the tickets directly. With ten guests, polling `kemari status` would take a whole core. */
  async #areArmed(): Promise<boolean> {
    const count = ['sh', '-c', `cat /run/kemari/*/witness.json | grep -c '"stage":"armed"'`];
    const answers = await Promise.all(this.lab.nodes.map((node) => this.lab.exec(node, count)));
    return answers.reduce((sum, { stdout }) => sum + Number(stdout), 0) === 2 * this.guests.length;
  }

  #protected(): Promise<Placement[]> {
    const find = async () => {
      const status = await this.lab.status('n1');
      const absent = status.nodes.find(({ online, pending }) => !online || pending);
      if (absent) throw new Error(`${absent.name} is not online`);
      return this.guests.map((guest) => placementOf(status, guest));
    };
    return waitFor('all guests to be protected', find, WAIT);
  }

  async #constrain(constraints: string): Promise<void> {
    const xml = `<constraints>${constraints}</constraints>`;
    await this.#run(['cibadmin', '--modify', '--allow-create', '--scope', 'constraints', '--xml-text', xml]);
  }

  #run(command: readonly string[]): Promise<string> {
    return this.lab.node('n1').run(command, WAIT);
  }
}
