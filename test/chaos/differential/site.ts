// A cluster as the tutorial sets it up, with a fence device that takes 10 s and one guest on a replicated disk.
import { setTimeout as sleep } from 'node:timers/promises';
import { setUpWitnesses, type Witness } from '../../lab/kemari/witness.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import type { Lab } from '../../lab/lab.js';
import { startPcsd } from '../../lab/pcsd.js';
import { hasVote } from '../../lab/qnetd.js';
import { waitFor } from '../../lab/wait-for.js';
import { DATABASES, ProtectedGuest, type DiskMode } from '../../scenarios/protected-guest.js';
import { TOPOLOGIES, type NodeRole, type Scenario, type Topology } from './scenario.js';

export const WAIT = { timeout_ms: 150_000, interval_ms: 500 };
const FENCE_DURATION_S = 10;
const RETRY_PAUSE_MS = 1500;
const MEMORY_MIB = 128;

/** The node that has each role. */
export type Cast = Readonly<Partial<Record<NodeRole, string>> & Record<'primary' | 'secondary', string>>;

export class Site {
  readonly topology: Topology;
  readonly guest: ProtectedGuest;
  readonly lab: Lab;
  /** Empty until `tune`. */
  witnesses: readonly Witness[] = [];

  private constructor(topology: Topology, guest: ProtectedGuest) {
    this.topology = topology;
    this.guest = guest;
    this.lab = guest.lab;
  }

  /** Returns when the guest is protected. */
  static async up(
    topology: Topology,
    kind: 'tuned' | 'untuned',
    disk_mode: DiskMode = 'replicated',
  ): Promise<Site> {
    const options = { ...TOPOLOGIES[topology], default_timers: true, fence_duration_s: FENCE_DURATION_S };
    const site = new Site(topology, await ProtectedGuest.hosts(options));
    try {
      const source = DATABASES[disk_mode];
      for (const node of site.lab.nodes) await site.lab.node(node).run(['truncate', '-s', '16M', source]);
      await site.guest.create({ memory_mib: MEMORY_MIB, disk: { source } }, { disk_mode });
      if (kind === 'tuned') await site.tune();
      return site;
    } catch (error) {
      await site.lab.down({ keepLogs: true });
      throw new Error(`failed to set the cluster up; see the logs in ${site.lab.run}`, { cause: error });
    }
  }

  async tune(...options: string[]): Promise<void> {
    if (this.witnesses.length === 0) this.witnesses = await setUpWitnesses(this.lab);
    await startPcsd(this.lab);
    await this.run('kemari', 'tune', '--apply', ...options);
  }

  /** Runs a command on the first node that is in the cluster. */
  async run(...command: string[]): Promise<string> {
    for (const node of this.lab.nodes)
      if ((await this.lab.exec(node, ['pidof', 'pacemakerd'])).exit_code === 0)
        return await this.lab.node(node).run(command, WAIT);
    throw new Error('Pacemaker runs on no node');
  }

  /** Waits until no fence request is pending and all nodes have booted. A request outlasts the fault that caused it. */
  async awaitFencing(): Promise<void> {
    const { lab } = this;
    const isQuiet = async (node: string) =>
      (await lab.power.isOn(node)) && (await lab.exec(node, ['pidof', '-x', 'fence_lab'])).exit_code === 1;
    // The second round covers the pause between two attempts.
    const areQuiet = async () => !(await Promise.all(lab.nodes.map(isQuiet))).includes(false);
    const staysQuiet = async () =>
      (await areQuiet()) && (await sleep(RETRY_PAUSE_MS, true)) && (await areQuiet());
    await waitFor('the fencing to finish', staysQuiet, WAIT);
  }

  /** Waits until all nodes are online and idle, and the guest is protected and, on a tuned cluster, armed. */
  async ready(): Promise<void> {
    const { lab, guest } = this;
    await this.awaitFencing();
    const isOnline = async () =>
      (await lab.status('n1')).nodes.every(({ online, pending }) => online && !pending);
    await waitFor('all nodes to be online', isOnline, WAIT);
    if (lab.settings.qdevice)
      for (const node of lab.nodes)
        await waitFor(`the vote for ${node}`, () => hasVote(lab.node(node)), WAIT);
    await guest.protected();
    await lab.idle('n1');
    if (this.witnesses.length > 0) await guest.armed();
  }

  /** Moves the guest if its primary has the wrong node id. */
  async cast({ primary_id }: Pick<Scenario, 'primary_id'>): Promise<Cast> {
    const [primary, secondary] = [await this.guest.primary(), await this.guest.secondary()];
    if (primary < secondary !== (primary_id === 'lower')) {
      await this.run(...moveCommand(this.guest.resource, secondary));
      await this.ready();
      return await this.cast({ primary_id });
    }
    const [third, fourth] = this.lab.nodes.filter((node) => node !== primary && node !== secondary);
    return { primary, secondary, ...(third && { third }), ...(fourth && { fourth }) };
  }
}

export function nodeOf(cast: Cast, role: NodeRole): string {
  const node = cast[role];
  if (node === undefined) throw new Error(`the cluster has no ${role} node`);
  return node;
}
