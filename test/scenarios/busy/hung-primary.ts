// The engine or QEMU of the primary hangs, on a cluster with Corosync's default timers.
import { beforeAll, expect, test } from 'vitest';
import { signal } from '../../chaos/fault.js';
import { duringSlowAction } from '../../lab/slow-action.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { DATABASES, ProtectedGuest } from '../protected-guest.js';
import { continuesOn, convergesOn, fencings, hangKills, withDcOn } from './steps.js';

export function hungPrimaryScenarios(debian?: string): void {
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await ProtectedGuest.hosts({ default_timers: true, debian });
    await guest.lab.node('n1').run(['truncate', '-s', '16M', DATABASES.shared]);
    await guest.create({ memory_mib: 128, disk: { source: DATABASES.shared } });
  });
  useProtectedGuest(() => guest);

  test.for([
    ['engine', 'idle', 'secondary'],
    ['QEMU', 'idle', 'primary'],
    ['engine', 'busy', 'primary'],
    ['QEMU', 'busy', 'secondary'],
  ] as const)(
    "the supervisor ends the primary's hung %s while Pacemaker is %s, with the DC on the %s",
    async ([what, load, dc]) => {
      const pair = await withDcOn(guest, dc);
      await guest.protected();
      const traffic = await startTraffic(guest);
      const { generation } = await guest.engine(pair.primary);
      const kills = await hangKills(guest);
      const hang = async (): Promise<void> => {
        await signal({ ...pair, guest, traffic }, 'primary', what, 'STOP');
        // An idle Pacemaker restarts the old primary so soon that a poll could miss the unprotected guest.
        if (load === 'busy') await continuesOn(guest, pair.secondary, traffic);
      };
      await (load === 'busy' ? duringSlowAction(guest.lab, pair.secondary, hang) : hang());
      await convergesOn(guest, pair.secondary);
      await traffic.answered(50);
      expect(await hangKills(guest)).toBe(kills + 1);
      expect((await guest.engine(pair.secondary)).generation).toBe(generation + 1);
      expect(await fencings(guest)).toBe(0);
    },
  );
}
