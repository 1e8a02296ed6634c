// One scenario for each mechanism that acts beside Pacemaker's own actions. These are part of the gate.
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { beginSlowAction, duringSlowAction } from '../../lab/slow-action.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { RESOURCE, type ProtectedGuest } from '../protected-guest.js';
import {
  expectCleanCib,
  finishSync,
  guestOnStorage,
  POLL,
  postponement,
  runningOn,
  shell,
  standbyDuringSync,
} from './long-sync.js';
import { convergesOn } from './steps.js';

/** The patch procedure of docs/operations.md waits with this command. */
const AWAIT_MOVE = 'while pidof kemari-engine >/dev/null; do sleep 1; done';
/** Outlasts a failover beside a busy Pacemaker. */
const RESUME_MS = 6000;

export function steeringScenarios(debian?: string): void {
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await guestOnStorage({ debian });
  });
  useProtectedGuest(() => guest);

  test('a standby during a long sync moves the guest, and keeps a setting that is made meanwhile', async () => {
    const traffic = await startTraffic(guest);
    const boots = await guest.coldBoots();
    const primary = await standbyDuringSync(guest, `pcs resource update ${RESOURCE} protect=false --wait`);
    const secondary = guest.other(primary);
    await postponement(guest, primary);
    await shell(guest, primary, 'pcs resource meta fs-clone interleave=true');
    await shell(guest, primary, 'kill -KILL $(pgrep -f "^/[^ ]*kemari supervise")');
    await expectCleanCib(guest, primary);
    expect(await shell(guest, primary, 'pcs resource config fs-clone')).toContain('interleave=true');

    const status = async () => (await guest.lab.exec(secondary, ['kemari', 'status'])).stdout;
    await expect.poll(status, POLL).toMatch(/waits for its replica before it moves[^]*pcs node unstandby/);
    expect(await runningOn(guest, primary)).toEqual(['storage', 'engine']);
    await traffic.answered(50);

    await finishSync(guest, primary);
    await shell(guest, primary, AWAIT_MOVE);
    await guest.promotedOn(secondary);
    await expect.poll(() => runningOn(guest, primary), POLL).toEqual([]);
    await shell(guest, primary, `pcs node unstandby ${primary}; pcs resource update ${RESOURCE} protect=`);
    await guest.protected();
    await expectCleanCib(guest, primary);
    await traffic.answered(50);
    expect(await guest.coldBoots()).toBe(boots);
  });

  test("the replica waits for the start of a group's last member that its promotion is ordered after", async () => {
    const traffic = await startTraffic(guest);
    const primary = await guest.primary();
    const secondary = guest.other(primary);
    await duringSlowAction(guest.lab, secondary, () => Promise.resolve());
    await shell(
      guest,
      primary,
      'pcs resource create route ocf:pacemaker:Dummy; pcs resource group add site route slow',
    );
    await shell(
      guest,
      primary,
      `pcs constraint order start site then promote ${RESOURCE}-clone kind=Optional id=site-first`,
    );
    await guest.lab.settled(POLL.timeout);
    const endStart = await beginSlowAction(guest.lab, secondary, 'site');
    await guest.killQemu(primary);
    await sleep(RESUME_MS);
    const { state } = await guest.engine(secondary).finally(endStart);
    expect(state).toBe('in-sync');
    await convergesOn(guest, secondary);
    await traffic.answered(50);
    await shell(guest, primary, 'pcs constraint remove site-first; pcs resource ungroup site');
  });
}
