// A cluster as the tutorial sets it up, with a fence device that takes 10 s and one guest on a replicated disk.
import { setTimeout as sleep } from 'node:timers/promises';
import { setUpWitnesses, type Witness } from '../../lab/kemari/witness.js';
import { placementOf, type Placement } from '../../bench/density/fleet.js';
import type { Lab } from '../../lab/lab.js';
import { startPcsd } from '../../lab/pcsd.js';
import { hasVote } from '../../lab/qnetd.js';
import { loadThresholdApplied } from '../../lab/throttle.js';
import { waitFor } from '../../lab/wait-for.js';
import { DATABASES, ProtectedGuest, type DiskMode } from '../../scenarios/protected-guest.js';
import { TOPOLOGIES, type NodeRole, type Scenario, type Topology } from './scenario.js';

export const WAIT = { timeout_ms: 150_000, interval_ms: 1000 };
const FENCE_DURATION_S = 10;
const RETRY_PAUSE_MS = 1500;
const MEMORY_MIB = 128;

/** The node that has each role. */
export type Cast = Readonly<Partial<Record<NodeRole, string>> & Record<'primary' | 'secondary', string>>;

export class Site {
  readonly topology: Topology;
  readonly guest: ProtectedGuest;
  readonly lab: Lab;
  /** Empty on an untuned cluster. */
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
      if (kind === 'tuned') await site.#tune();
      return site;
    } catch (error) {
      await site.lab.down({ keepLogs: true });
      throw new Error(`failed to set the cluster up; see the logs in ${site.lab.run}`, { cause: error });
    }
  }

  async #tune(): Promise<void> {
    this.witnesses = await setUpWitnesses(this.lab);
    await startPcsd(this.lab);
    await this.run('kemari', 'tune', '--apply');
    await loadThresholdApplied(this.lab);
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

  /** The nodes whose ticket has one of these stages. Polling `kemari status` would take a whole core. */
  async nodesAt(...stages: string[]): Promise<string[]> {
    const { lab, guest } = this;
    const read = ['cat', `/run/kemari/${guest.resource}/witness.json`];
    const records = await Promise.all(lab.nodes.map((node) => lab.exec(node, read)));
    return lab.nodes.filter((_, at) =>
      stages.some((stage) => records[at]?.stdout.includes(`"stage":"${stage}"`)),
    );
  }

  /** Waits until the other nodes are online and idle, and the guest is protected there and, if tuned, armed. */
  async ready(absent?: string): Promise<Placement> {
    const { lab, guest } = this;
    const nodes = lab.nodes.filter((node) => node !== absent);
    const [observer = ''] = nodes;
    const place = async () => {
      const status = await lab.status(observer);
      const away = status.nodes.find(({ name, online, pending }) => name !== absent && (!online || pending));
      if (away) throw new Error(`${away.name} is not online`);
      const placement = placementOf(status, guest);
      const pair = [placement.primary, placement.secondary];
      if (!pair.every((node) => nodes.includes(node))) throw new Error(`${absent ?? ''} still has a copy`);
      const armed = this.witnesses.length > 0 ? await this.nodesAt('armed') : pair;
      if (!pair.every((node) => armed.includes(node))) throw new Error('the pair is not armed');
      return placement;
    };
    await waitFor('a protected guest', place, WAIT);
    if (lab.settings.qdevice)
      for (const node of nodes) await waitFor(`the vote for ${node}`, () => hasVote(lab.node(node)), WAIT);
    await lab.idle(observer);
    return await waitFor('a protected guest', place, WAIT);
  }

  /** Waits until the cluster is ready, and moves the guest if its primary has the wrong node id. */
  async cast({ primary_id }: Pick<Scenario, 'primary_id'>): Promise<Cast> {
    const { primary, secondary } = await this.ready();
    if (primary < secondary !== (primary_id === 'lower')) {
      const clone = ['crm_resource', '--resource', `${this.guest.resource}-clone`];
      await this.run(...clone, '--move', '--promoted', '--node', secondary);
      await this.guest.promotedOn(secondary);
      await this.run(...clone, '--clear');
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
