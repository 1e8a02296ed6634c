// A fleet as the manual sets it up: replicated disks, the default monitors, witnesses and `kemari tune --apply`.
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Plan } from '../../../src/tune/plan.js';
import { domainXml, writeDomain, type DomainOptions } from '../../lab/kemari/domain.js';
import { createCommand, type Parameters } from '../../lab/kemari/resource.js';
import { setUpWitnesses } from '../../lab/kemari/witness.js';
import type { Lab } from '../../lab/lab.js';
import { startPcsd } from '../../lab/pcsd.js';
import { hasVote } from '../../lab/qnetd.js';
import { loadThresholdApplied } from '../../lab/throttle.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { VERIFIER_DISK_SIZE } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { Fleet, GUEST_MIB, type Placement } from './fleet.js';

/** The timers that pcs leaves, and a fence device that is as slow as a server's. */
export const REAL_SITE = { default_timers: true, fence_duration_s: 10 } as const;
export const WAIT = { timeout_ms: 300_000, interval_ms: 500 };

export class TunedFleet extends Fleet {
  /** Whether every guest has the parameter `witness`. */
  protected usesWitness = false;
  /** The `op` arguments of pcs for the next guests. Without any, they get the default monitors. */
  operations: readonly string[] = [];

  protected override async createResource(number: number, parameters: Parameters): Promise<void> {
    const { lab } = this;
    const { resource } = new ProtectedGuest(lab, number);
    // The new guest has no witness until the next `tune`.
    this.usesWitness = false;
    await writeDomain(lab, resource, domainXml(await smallGuestWithDisk(lab, number)));
    const command = createCommand(resource, { disk_mode: 'replicated', ...parameters });
    await this.run(command.toSpliced(command.indexOf('promotable'), 0, ...this.operations));
  }

  /**
   * Adds guests beside the primary of the first one. They start one at a time.
   * They are tuned before they start, because each change of the
   * configuration occupies all running supervisors.
   */
  async growTunedTo(count: number): Promise<void> {
    const { lab, guests, operations } = this;
    const [first] = await this.ready();
    if (!first) throw new Error('the cluster has no VM');
    const numbers = Array.from({ length: count - guests.length }, (_, index) => guests.length + index + 1);
    // Tune needs this operation, and Kemari adds it only at the first start.
    this.operations = [...operations, 'op', 'promote', 'timeout=60s', 'on-fail=demote', '--disabled'];
    for (const number of numbers) await this.createResource(number, {});
    this.operations = operations;
    const added = numbers.map((number) => new ProtectedGuest(lab, number));
    const prefer = ({ resource }: ProtectedGuest): string =>
      `<rsc_location id="prefer-${resource}" rsc="${resource}-clone" role="Promoted" node="${first.primary}" score="100"/>`;
    await this.constrain(added.map(prefer).join(''));
    await this.tune();
    for (const guest of added) {
      await this.run(['pcs', 'resource', 'enable', `${guest.resource}-clone`]);
      guests.push(guest);
      await this.protected('n1');
      await Traffic.guestIsUp(lab, guest.address);
    }
    await this.switchOver((await this.ready()).filter(({ primary }) => primary !== first.primary));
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
    this.usesWitness = true;
  }

  /** Waits for a steady state: all nodes are online and idle, and each guest is protected and, if it can be, armed. */
  async ready(): Promise<Placement[]> {
    const { lab } = this;
    await this.protected('n1');
    if (lab.settings.qdevice)
      for (const node of lab.nodes)
        await waitFor(`the vote for ${node}`, () => hasVote(lab.node(node)), WAIT);
    if (this.usesWitness) await waitFor('all pairs to be armed', () => this.#areArmed(), WAIT);
    await lab.idle('n1');
    return this.protected('n1');
  }

  /** Moves each of these guests to its secondary, with the constraints that `pcs resource move` uses. */
  async switchOver(placements: readonly Placement[]): Promise<void> {
    if (placements.length === 0) return;
    const constraints = placements.map(
      ({ guest: { resource }, secondary }) =>
        `<rsc_location id="cli-prefer-${resource}-clone" rsc="${resource}-clone" role="Promoted" node="${secondary}" score="INFINITY"/>`,
    );
    await this.constrain(constraints.join(''));
    for (const { guest, secondary } of placements) await guest.promotedOn(secondary, WAIT.timeout_ms);
    await this.run([
      ...['cibadmin', '--delete-all', '--force'],
      ...['--xpath', '//rsc_location[starts-with(@id, "cli-prefer-")]'],
    ]);
  }

  protected async constrain(constraints: string): Promise<void> {
    const xml = `<constraints>${constraints}</constraints>`;
    await this.run(['cibadmin', '--modify', '--allow-create', '--scope', 'constraints', '--xml-text', xml]);
  }

  protected run(command: readonly string[]): Promise<string> {
    return this.lab.node('n1').run(command, WAIT);
  }

  /** Reads the tickets directly. With ten guests, polling `kemari status` would take a whole core. */
  async #areArmed(): Promise<boolean> {
    const count = ['sh', '-c', `cat /run/kemari/*/witness.json | grep -c '"stage":"armed"'`];
    const answers = await Promise.all(this.lab.nodes.map((node) => this.lab.exec(node, count)));
    return answers.reduce((sum, { stdout }) => sum + Number(stdout), 0) === 2 * this.guests.length;
  }
}

/** Creates the empty image of VM `number` on each node, and returns the options of its domain XML. */
export async function smallGuestWithDisk(lab: Lab, number: number): Promise<DomainOptions> {
  const disk = { source: `/var/lib/vm${number}.img` };
  for (const node of lab.nodes) await lab.node(node).run(['truncate', '-s', VERIFIER_DISK_SIZE, disk.source]);
  return { number, memory_mib: GUEST_MIB, disk };
}

/**
 * Runs `work` on two new nodes with a quorum device and a witness, but without guests.
 * @param tree a built source tree that replaces this build on all hosts, relative to the project
 */
export async function withTunedPair<Result>(
  work: (fleet: TunedFleet) => Promise<Result>,
  tree?: string,
): Promise<Result> {
  const { lab } = await ProtectedGuest.hosts({ qdevice: true, ...REAL_SITE });
  const fleet = new TunedFleet(lab);
  return fleet.use(async () => {
    if (tree !== undefined)
      for (const node of lab.nodes) {
        await lab.node(node).run(['bash', '/run/project/packaging/install.sh', '--uninstall']);
        await lab.node(node).run(['bash', `/run/project/${tree}/packaging/install.sh`]);
      }
    await setUpWitnesses(lab, tree);
    return work(fleet);
  });
}
