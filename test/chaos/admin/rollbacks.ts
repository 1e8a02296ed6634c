// A node or only its disk returns from a snapshot, while the guest runs on the other node or after the whole cluster has lost power.
import { setTimeout as sleep } from 'node:timers/promises';
import fc from 'fast-check';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { SITE_STOPS, startSite, stopSite, type SiteStop } from '../../lab/site.js';
import { Snapshot } from '../../lab/snapshot.js';
import { waitFor } from '../../lab/wait-for.js';
import { SIDES, answersAgain, type Side } from '../fault.js';
import { IMAGE } from '../guest.js';
import { poweredOff } from '../pending-fencing.js';
import { ask } from '../status-check.js';
import { WAIT, run, type Action, type AdminContext } from './action.js';

/** The engine needs about 2 s to record a sync point and to sample a block. It clears the bits of its bitmap files every 30 s. */
const AGES_S = [5, 15, 40];

async function takeSnapshot(context: AdminContext, node: string, is_stopped: boolean): Promise<Snapshot> {
  const { guest } = context;
  if (is_stopped) await stopCluster(guest.lab, node);
  const snapshot = await Snapshot.take(guest.lab, node, [IMAGE]);
  if (is_stopped) await startCluster(guest.lab, node);
  await guest.protected();
  return snapshot;
}

export async function stopNode(context: AdminContext, node: string, how: SiteStop): Promise<void> {
  const { lab } = context.guest;
  if (how === 'a shutdown') await stopCluster(lab, node);
  else {
    const since_ms = Date.now();
    await lab.power.crash(node);
    await poweredOff(context, since_ms, [node]);
  }
  // After a power failure, this cancels the reboot of the fence device.
  await lab.power.off(node);
  await answersAgain(context);
}

interface Rollback {
  readonly side: Side;
  /** Pacemaker is stopped on the node during the snapshot. */
  readonly is_stopped: boolean;
  readonly age_s: number;
  readonly how: SiteStop;
  /** The other node loses power too. After a shutdown, only one node might have the guest's last writes. */
  readonly is_cold: boolean;
}

function rollback({ side, is_stopped, age_s, how, is_cold }: Rollback): Action {
  const snapshot_name = `a snapshot of its ${is_stopped ? 'stopped' : 'running'} instance, ${age_s} s old`;
  return {
    name: `rollback of the ${side} to ${snapshot_name}, after ${how} of ${is_cold ? 'the cluster' : 'that node'}`,
    then: 'either',
    ...(is_cold && { mayReboot: true }),
    begin: async (context) => {
      const { lab } = context.guest;
      const node = context[side];
      const snapshot = await takeSnapshot(context, node, is_stopped);
      await context.writeDistantBlock();
      await sleep(age_s * 1000);
      await (is_cold ? stopSite(lab, how) : stopNode(context, node, how));
      await snapshot.restore();
      await startSite(lab);
    },
  };
}

export const ROLLBACK: fc.Arbitrary<Action> = fc
  .record({
    side: fc.constantFrom(...SIDES),
    is_stopped: fc.boolean(),
    age_s: fc.constantFrom(...AGES_S),
    how: fc.constantFrom(...SITE_STOPS),
    is_cold: fc.boolean(),
  })
  .map((drawn) => rollback(drawn.is_cold ? { ...drawn, how: 'a power failure' } : drawn));

/** After a clean stop, an older modification time marks an image as replaced. Its node then keeps it until this remedy. */
async function discardReplacedImage(context: AdminContext, node: string): Promise<void> {
  const pattern = new RegExp(`run on ${node}: (.*kemari invalidate .*)$`);
  const findRemedy = async (): Promise<{ readonly line?: string }> => {
    const answer = await ask(context.guest);
    if (!('refusal' in answer)) return {};
    const line = answer.remedies.map((remedy) => pattern.exec(remedy)?.[1]).find(Boolean);
    if (line === undefined) throw new Error(answer.refusal);
    return { line };
  };
  const { line } = await waitFor(`a replica or a remedy on ${node}`, findRemedy, {
    ...WAIT,
    interval_ms: 1000,
  });
  if (line !== undefined) await run({ ...context, shell: node }, 'bash', '-ec', line);
}

function diskRollback({ side, age_s, how, is_cold }: Omit<Rollback, 'is_stopped'>): Action {
  return {
    name: `disk rollback of the ${side} to a snapshot of its image, ${age_s} s old, after ${how} of ${is_cold ? 'the cluster' : 'that node'}`,
    then: 'either',
    ...(is_cold && { mayReboot: true }),
    begin: async (context) => {
      const { lab } = context.guest;
      const node = context[side];
      const snapshot = await Snapshot.ofImages(lab, node, [IMAGE]);
      await context.writeDistantBlock();
      await sleep(age_s * 1000);
      await (is_cold ? stopSite(lab, how) : stopNode(context, node, how));
      await snapshot.restore();
      await startSite(lab);
      if (how === 'a shutdown') await discardReplacedImage(context, node);
    },
  };
}

/** Kemari's state directory and the CIB keep their present contents. */
export const DISK_ROLLBACK: fc.Arbitrary<Action> = fc
  .record({
    side: fc.constantFrom(...SIDES),
    age_s: fc.constantFrom(...AGES_S),
    how: fc.constantFrom(...SITE_STOPS),
    is_cold: fc.boolean(),
  })
  .map((drawn) => diskRollback(drawn.is_cold ? { ...drawn, how: 'a power failure' } : drawn));
