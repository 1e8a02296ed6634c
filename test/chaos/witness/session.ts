// Runs the steps of `--witness` while the databases keep writing.
import { readFile } from 'node:fs/promises';
import { hasJournal, recordsJournal } from '../../lab/kemari/journal.js';
import type { Witness } from '../../lab/kemari/witness.js';
import { Partitions } from '../../lab/partitions.js';
import { hasVote } from '../../lab/qnetd.js';
import { waitFor } from '../../lab/wait-for.js';
import { OutputMonitor } from '../../scenarios/output-monitor.js';
import type { DiskMode, ProtectedGuest } from '../../scenarios/protected-guest.js';
import { ignoreErrors, type Fault } from '../fault.js';
import type { GuestKind } from '../guest.js';
import { SLOW_PACE, type Checks } from '../inject.js';
import { checkAfterStep, injectChecked, type CheckedOutcome } from '../status-check.js';
import { Writers } from '../writers.js';
import { createArmedGuest } from './cluster.js';
import type { WitnessStep } from './plan.js';
import { WAIT } from './steps.js';

/** Supervisor log fields that show the use of the witness, and their descriptions. */
const USES = {
  '"before_fencing":true': 'promoted before the fencing',
  '"proof":"witness"': 'unprotected by grant',
} as const;

export class WitnessSession {
  readonly #guest: ProtectedGuest;
  readonly #witness: Witness;
  readonly #writers: Writers;
  #late_frames = 0;

  private constructor(guest: ProtectedGuest, witness: Witness, writers: Writers) {
    this.#guest = guest;
    this.#witness = witness;
    this.#writers = writers;
  }

  static async start(
    guest: ProtectedGuest,
    disk: DiskMode,
    format: GuestKind['format'],
  ): Promise<WitnessSession> {
    const witness = await createArmedGuest(guest, disk, format);
    return new WitnessSession(guest, witness, await Writers.start(guest, disk));
  }

  async run(
    { fault, holds_ms }: WitnessStep,
    power_cuts: boolean,
    is_busy: boolean,
  ): Promise<CheckedOutcome> {
    const guest = this.#guest;
    const more = { witness: this.#witness, partitions: new Partitions(guest.lab), writers: this.#writers };
    const step: Fault = {
      ...fault,
      begin: (context) => fault.begin({ ...context, ...more }),
      end: async (context) => fault.end?.({ ...context, ...more }),
    };
    const is_planned = fault.isHarmless === true;
    const before = { uses: await this.#uses(), late_frames: this.#late_frames };
    const pair = is_planned && (await this.#describePair());
    const timing = { holds_ms, pace: SLOW_PACE, is_planned, power_cuts };
    const outcome = await injectChecked(guest, step, timing, this.#checks());
    if (pair !== false) await this.#assertUnchanged(pair);
    const remarks = await this.#usesSince(before.uses);
    const last_check = await checkAfterStep(guest, power_cuts, this.#checks(), 'primary', is_busy);
    await this.#writers.check(fault.mayReboot === true);
    await this.#assertNoJournal();
    const late_frames = this.#late_frames - before.late_frames;
    return {
      ...outcome,
      status_checks: [...outcome.status_checks, last_check],
      remarks: late_frames > 0 ? [...remarks, `${late_frames} late duplicates`] : remarks,
    };
  }

  async finish(): Promise<string> {
    const uses = [...(await this.#uses())].map(([use, count]) => `${count} times ${use}`);
    return [await this.#writers.finish(), ...uses, `${this.#late_frames} late duplicates`].join('; ');
  }

  #checks(): Checks {
    const guest = this.#guest;
    const { lab } = guest;
    return {
      // `recovered` reports the reason if the pair does not arm.
      recovering: () => ignoreErrors(waitFor('arming', () => this.#logsShowArmed(), WAIT)),
      recovered: async () => {
        // Without the third vote, the next step would be a second fault.
        for (const node of lab.nodes)
          await waitFor(`the vote for ${node}`, () => hasVote(lab.node(node)), WAIT);
        return (await guest.armed()).primary;
      },
      detect: async () => {
        const monitor = await OutputMonitor.start(guest);
        return { check: async () => (this.#late_frames += (await monitor.check()).late_frames) };
      },
    };
  }

  async #assertNoJournal(): Promise<void> {
    const { lab, resource } = this.#guest;
    for (const node of lab.nodes)
      if (hasJournal(lab, node, resource) || (await recordsJournal(lab, node, resource)))
        throw new Error(`the guest is protected, but ${node} still has or records a failover journal`);
  }

  async #logsShowArmed(): Promise<boolean> {
    const { lab, resource } = this.#guest;
    const read = (node: string) => readFile(lab.onDisk(node, `/var/log/kemari/${resource}.log`), 'utf8');
    const logs = await Promise.all(lab.nodes.map(read));
    return logs.every((log) => log.lastIndexOf('"witness":"armed') > log.lastIndexOf('"witness":"not armed'));
  }

  /** Counts each use of the witness since the start of the run. */
  async #uses(): Promise<ReadonlyMap<string, number>> {
    const logs = await this.#guest.supervisorLogs();
    return new Map(Object.entries(USES).map(([field, use]) => [use, logs.split(field).length - 1]));
  }

  async #usesSince(before: ReadonlyMap<string, number>): Promise<string[]> {
    return [...(await this.#uses())]
      .filter(([use, count]) => count > (before.get(use) ?? 0))
      .map(([use]) => use);
  }

  /** Describes what a harmless fault must not change. */
  async #describePair(): Promise<string> {
    const describe = async (node: string) => {
      const { role, engine_id, generation } = await this.#guest.engine(node);
      return `${node} is ${role} with engine ${engine_id} in generation ${generation}`;
    };
    return (await Promise.all(this.#guest.lab.nodes.map(describe))).join(', ');
  }

  async #assertUnchanged(before: string): Promise<void> {
    const after = await this.#describePair();
    if (after !== before) throw new Error(`the fault disturbed the pair. Before: ${before}. After: ${after}`);
  }
}
