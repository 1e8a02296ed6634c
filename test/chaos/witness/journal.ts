// Faults while a guest with a shared disk runs on its failover journal, and while that journal is merged.
import { setTimeout as sleep } from 'node:timers/promises';
import { journalPath } from '../../lab/kemari/journal.js';
import { delayCalls } from '../../lab/slow-storage.js';
import { waitFor } from '../../lab/wait-for.js';
import { DATABASES } from '../../scenarios/protected-guest.js';
import { command } from '../fault.js';
import { FENCE_HOLD, countRequests } from '../pending-fencing.js';
import { cut, powerOnAll, uncut } from '../sequences/steps.js';
import { JournalFailover, UNMERGED, type Stored } from './journal-steps.js';
import { WAIT, type WitnessContext, type WitnessFault } from './steps.js';

const HALF_MERGED: Stored = { ...UNMERGED, is_image_written: true };
const OFTEN = { ...WAIT, interval_ms: 50 };
/** A merge has stored some batches after this many flushes of the image. */
const FLUSHES = 4;
/** The time in which the last replies arrive, and in which each writer would otherwise commit several times. */
const QUIET_MS = 1000;

const delay = ({ guest, secondary }: WitnessContext, path: string, how: Parameters<typeof delayCalls>[4]) =>
  delayCalls(guest.lab, secondary, guest.resource, path, how);

const FENCING_FAILS: WitnessFault = {
  name: 'the fencing fails',
  then: 'moves',
  begin: async (context) => {
    const failures = () => countRequests(context.guest.lab, context.secondary, 'failed');
    const before = await failures();
    const failover = await JournalFailover.start(context);
    // The fence agent needs this network to reach the power controller.
    await cut(context, 'secondary', 'mgmt');
    await command(context, 'secondary', 'rm', FENCE_HOLD);
    await waitFor('the fencing to fail', async () => (await failures()) > before, WAIT);
    await failover.commit();
    await failover.journal('to keep waiting', ({ state }) => state === 'waiting');
  },
  end: (context) => uncut(context, 'secondary', 'mgmt'),
};

const SIZE = 'failover_journal_mib';

/** Sets the size of the journal, and returns the former size. */
async function resize(context: WitnessContext, mib: string): Promise<string> {
  const run = (...words: string[]) =>
    command(context, 'secondary', 'crm_resource', '--resource', context.guest.resource, ...words);
  const before = await run('--get-parameter', SIZE);
  await run('--set-parameter', SIZE, '--parameter-value', mib);
  return before.trim();
}

const FULL: WitnessFault = {
  name: 'it fills up',
  then: 'moves',
  begin: async (context) => {
    const { guest, writers } = context;
    const usual_mib = await resize(context, '1');
    await guest.lab.settled(WAIT.timeout_ms);
    await guest.armed();
    const failover = await JournalFailover.start(context);
    await failover.journal('to fill up', ({ bytes, limit_bytes }) => bytes >= limit_bytes);
    await sleep(QUIET_MS);
    const { entries } = writers;
    await sleep(QUIET_MS);
    if (writers.entries > entries) throw new Error('the guest commits although its journal is full');
    await failover.expect(UNMERGED);
    await failover.fence();
    await writers.waitForEntries(1);
    await resize(context, usual_mib);
  },
};

/** @param interrupt brings the failover to the moment, and cuts the power there */
const powerCut = (
  moment: string,
  interrupt: (failover: JournalFailover, context: WitnessContext) => Promise<void>,
): WitnessFault => ({
  name: `power of the survivor lost ${moment}`,
  then: 'moves',
  mayReboot: true,
  begin: async (context) => {
    const failover = await JournalFailover.start(context);
    await failover.commit();
    await interrupt(failover, context);
  },
  end: powerOnAll,
});

/** Waits until a slow merge has stored a part of the journal. */
async function partlyMerged(failover: JournalFailover, flushes: () => Promise<number>): Promise<void> {
  await waitFor('a write to the image', async () => (await failover.stored()).is_image_written, OFTEN);
  const before = await flushes();
  await waitFor('flushes of the image', async () => (await flushes()) >= before + FLUSHES, OFTEN);
}

const POWER_CUTS: readonly WitnessFault[] = [
  powerCut('before the fencing ends', (failover) => failover.cutSurvivor(UNMERGED)),
  powerCut('at the first write of the merge', async (failover, context) => {
    const writes = await delay(context, DATABASES.shared, 'writes hang');
    await failover.fence();
    await waitFor('a write to the image', async () => (await writes()) > 0, OFTEN);
    await failover.journal('to be merging', ({ state }) => state === 'merging');
    await failover.cutSurvivor(UNMERGED);
  }),
  powerCut('in the middle of the merge', async (failover, context) => {
    const flushes = await delay(context, DATABASES.shared, 'flushes are slow');
    await failover.fence();
    await partlyMerged(failover, flushes);
    await failover.journal('to be merging', (one) => one.state === 'merging' && one.pending_batches > 0);
    await failover.cutSurvivor(HALF_MERGED);
  }),
  powerCut('right after the deletion', async (failover, context) => {
    await delay(context, journalPath(context.guest.resource), 'the deletion does not return');
    await failover.fence();
    await waitFor('the deletion of the journal', async () => !(await failover.stored()).has_journal, OFTEN);
    await failover.cutSurvivor({ ...HALF_MERGED, has_journal: false });
  }),
  powerCut('before the fencing ends, and again during the recovery', async (failover, context) => {
    await failover.cutSurvivor(UNMERGED);
    await powerOnAll(context);
    await partlyMerged(failover, await delay(context, DATABASES.shared, 'flushes are slow'));
    await failover.cutSurvivor(HALF_MERGED);
  }),
];

export const JOURNAL: readonly WitnessFault[] = [FENCING_FAILS, FULL, ...POWER_CUTS].map((fault) => ({
  ...fault,
  name: `failover journal: ${fault.name}`,
}));
