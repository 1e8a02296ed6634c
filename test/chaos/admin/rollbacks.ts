// A node returns from a snapshot, while the guest runs on the other node or after the whole cluster has lost power.
import { setTimeout as sleep } from 'node:timers/promises';
import fc from 'fast-check';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { SITE_STOPS, startSite, stopSite, type SiteStop } from '../../lab/site.js';
import { Snapshot } from '../../lab/snapshot.js';
import { SIDES, answersAgain, type Side } from '../fault.js';
import { IMAGE } from '../guest.js';
import { poweredOff } from '../pending-fencing.js';
import type { Action, AdminContext } from './action.js';

/** The engine needs about 2 s to record a sync point. It clears the bits of its bitmap files every 30 s. */
const AGES_S = [5, 15, 40];

async function takeSnapshot(context: AdminContext, node: string, is_stopped: boolean): Promise<Snapshot> {
  const { guest } = context;
  if (is_stopped) await stopCluster(guest.lab, node);
  const snapshot = await Snapshot.take(guest.lab, node, [IMAGE]);
  if (is_stopped) await startCluster(guest.lab, node);
  await guest.protected();
  return snapshot;
}

async function stopNode(context: AdminContext, node: string, how: SiteStop): Promise<void> {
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
