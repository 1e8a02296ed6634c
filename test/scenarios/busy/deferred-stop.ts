// A stall makes Pacemaker restart the only copy of a guest, and a command arrives while the start waits for a slow service.
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { duringSlowAction, restartSlowly } from '../../lab/slow-action.js';
import { stall } from '../../lab/stall.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { RESOURCE, type ProtectedGuest } from '../protected-guest.js';
import { guestOnStorage, POLL, runningOn, shell, STORAGE_STATE } from './long-sync.js';

/** Ends when the storage or the engine is gone, and fails if the engine is left. */
const STOPS_IN_ORDER = `while [ -e ${STORAGE_STATE} ] && pidof -q kemari-engine; do sleep 0.05; done; ! pidof -q kemari-engine`;
/** Outlasts several polls of the deferred stop. */
const POLLS_MS = 7000;

export function deferredStopScenarios(debian?: string): void {
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await guestOnStorage({ debian });
    await duringSlowAction(guest.lab, await guest.protected(), () => Promise.resolve());
    await shell(
      guest,
      'n1',
      `pcs resource op remove ${RESOURCE}-monitor-interval-31s
       pcs resource op add ${RESOURCE} monitor interval=7s timeout=11s role=Promoted OCF_CHECK_LEVEL=20
       pcs constraint order slow then ${RESOURCE}-clone kind=Optional
       pcs constraint order stop ${RESOURCE}-clone then start slow kind=Optional symmetrical=false`,
    );
  });
  useProtectedGuest(() => guest);

  /** Runs `command` between the stop and the start, and checks that the guest stays paused. Then lets the service start. */
  async function interruptRestart(primary: string, command: string): Promise<void> {
    const other = guest.other(primary);
    await shell(guest, primary, `pcs node standby ${other} --wait`);
    await guest.state(primary, ['solo']);
    let endStart = () => Promise.resolve();
    // The stall holds up the stop of the service, so its start is in the transition that restarts the VM.
    const finale = async () => {
      endStart = await restartSlowly(guest.lab, other, primary);
    };
    try {
      await stall(guest.lab, { nodes: [primary], seconds: 13, from: 'the level 20 monitor', finale });
      const instances = async () =>
        (await guest.lab.status(primary)).instances.map(({ resource }) => resource);
      await expect.poll(instances, POLL).not.toContain(RESOURCE);
      await shell(guest, primary, command);
      await sleep(POLLS_MS);
      expect((await guest.engine(primary)).state).toBe('parked');
    } finally {
      await endStart();
    }
  }

  test('maintenance mode after a deferred stop keeps the guest', async () => {
    const [traffic, primary, boots] = [
      await startTraffic(guest),
      await guest.primary(),
      await guest.coldBoots(),
    ];
    await interruptRestart(primary, 'pcs property set maintenance-mode=true');
    await guest.lab.idle(primary);
    await shell(guest, primary, 'pcs property set maintenance-mode=false; pcs node unstandby --all');
    expect(await guest.protected()).toBe(primary);
    await traffic.answered(50);
    expect(await guest.coldBoots()).toBe(boots);
  });

  test('a standby after a deferred stop shuts the guest down before its storage stops', async () => {
    const primary = await guest.primary();
    await interruptRestart(primary, `pcs node standby ${primary}`);
    await shell(guest, primary, STOPS_IN_ORDER);
    await expect.poll(() => runningOn(guest, primary), POLL).toEqual([]);
    expect(await guest.supervisorLogs()).toContain('the guest has powered itself off');
  });
}
