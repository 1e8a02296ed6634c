// The steps that the faults of the failover journal share. The secondary is the survivor in all of them.
import { stat } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { unpromotedNodes } from '../../lab/cluster-status.js';
import { hasJournal, recordsJournal } from '../../lab/kemari/journal.js';
import type { JournalStatus } from '../../lab/kemari/status.js';
import { waitFor } from '../../lab/wait-for.js';
import { DATABASES } from '../../scenarios/protected-guest.js';
import { command } from '../fault.js';
import { FENCE_DELAY, FENCE_HOLD, poweredOff } from '../pending-fencing.js';
import { WAIT, type WitnessContext } from './steps.js';

/** The storage at one moment of a failover. */
export interface Stored {
  readonly has_journal: boolean;
  /** The survivor's state.json names a journal. */
  readonly is_recorded: boolean;
  /** The shared image has changed since the primary failed. */
  readonly is_image_written: boolean;
}

export const UNMERGED: Stored = { has_journal: true, is_recorded: true, is_image_written: false };

/** With this many commits of each writer, the journal has enough batches to interrupt its merge. */
const COMMITS = 4;
/** The time in which a node that may boot the guest gets its promotion score. */
const SCORE_MS = 3000;

export class JournalFailover {
  readonly #context: WitnessContext;
  readonly #image_written_ns: bigint;

  private constructor(context: WitnessContext, image_written_ns: bigint) {
    this.#context = context;
    this.#image_written_ns = image_written_ns;
  }

  /** Cuts the primary's power, and returns when the guest runs on a journal. The fencing waits for `fence`. */
  static async start(context: WitnessContext): Promise<JournalFailover> {
    await command(context, 'secondary', 'touch', FENCE_HOLD);
    await context.guest.lab.power.crash(context.primary);
    const failover = new JournalFailover(context, await imageWritten_ns(context));
    await waitFor('the journal file', async () => (await failover.stored()).has_journal, WAIT);
    await failover.journal('to wait for the fencing', ({ state }) => state === 'waiting');
    return failover;
  }

  /** Waits for commits, and checks that they have not reached the shared image. */
  async commit(): Promise<void> {
    await this.#context.writers.waitForEntries(COMMITS);
    await this.expect(UNMERGED);
  }

  /** Lets the fencing end. */
  async fence(): Promise<void> {
    const context = this.#context;
    const since_ms = Date.now();
    await command(context, 'secondary', 'rm', FENCE_HOLD);
    await poweredOff(context, since_ms, [context.primary]);
  }

  /** Waits until the survivor's engine reports a journal that satisfies `isWanted`. */
  journal(what: string, isWanted: (journal: JournalStatus) => boolean): Promise<JournalStatus> {
    const find = async () => {
      const { journal } = await this.#context.guest.engine(this.#context.secondary);
      if (journal && !journal.error && isWanted(journal)) return journal;
      throw new Error(`the status of the journal is ${JSON.stringify(journal)}`);
    };
    return waitFor(`the journal ${what}`, find, WAIT);
  }

  async stored(): Promise<Stored> {
    const { guest, secondary } = this.#context;
    return {
      has_journal: hasJournal(guest.lab, secondary, guest.resource),
      is_recorded: await recordsJournal(guest.lab, secondary, guest.resource),
      is_image_written: (await imageWritten_ns(this.#context)) !== this.#image_written_ns,
    };
  }

  async expect(wanted: Stored): Promise<void> {
    const found = await this.stored();
    if (!isDeepStrictEqual(found, wanted))
      throw new Error(`the storage has ${JSON.stringify(found)}, but must have ${JSON.stringify(wanted)}`);
  }

  /**
   * Cuts the survivor's power, and checks that it leaves the storage as `left`. The old primary then runs alone, and must
   * not boot the guest. Returns with the survivor off.
   */
  async cutSurvivor(left: Stored): Promise<void> {
    const context = this.#context;
    const { guest, primary, secondary } = context;
    const { lab } = guest;
    const since_ms = Date.now();
    await lab.power.crash(secondary);
    await this.expect(left);
    const [promotions, written_ns] = [await guest.promotions(), await imageWritten_ns(context)];
    await lab.power.on(primary);
    await waitFor(`Pacemaker to run on ${primary}`, () => lab.status(primary), WAIT);
    await lab.node(primary).run(['tee', FENCE_DELAY], { input: '0' });
    await poweredOff(context, since_ms, [secondary]);
    // Cancel the reboot.
    await lab.power.off(secondary);
    await lab.node(primary).run(['rm', FENCE_DELAY]);
    const hasBooted = async () => (await guest.promotions()) > promotions;
    const isStarted = async () => unpromotedNodes(await lab.status(primary), guest.resource).length > 0;
    await waitFor(`an instance on ${primary}`, async () => (await hasBooted()) || isStarted(), WAIT);
    await sleep(SCORE_MS);
    await lab.idle(primary);
    if (await hasBooted()) throw new Error(`${primary} booted the guest while the survivor was off`);
    if ((await imageWritten_ns(context)) !== written_ns)
      throw new Error(`${primary} wrote to the shared image while the survivor was off`);
  }
}

async function imageWritten_ns({ guest, primary }: WitnessContext): Promise<bigint> {
  return (await stat(guest.lab.onDisk(primary, DATABASES.shared), { bigint: true })).mtimeNs;
}
