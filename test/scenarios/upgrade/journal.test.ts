// A node is upgraded while it holds a failover journal, and then loses power.
import { expect, test } from 'vitest';
import { hasJournal, recordsJournal, tuneWithJournal } from '../../lab/kemari/journal.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { resumeOnJournal } from '../witness/journal-steps.js';
import { engineRelease, install, startPrevious } from './releases.js';

test('the journal that release 0.5.0 has left is merged before the guest boots', async (context) => {
  const hosts = () => ProtectedGuest.hosts({ default_timers: true, qdevice: true });
  const guest = await startPrevious(context, '0.5.0', hosts, createCommand(RESOURCE), '/srv/vm1.img');
  const { lab } = guest;
  await tuneWithJournal(guest);
  const { secondary, verifier } = await resumeOnJournal(guest);
  const journal = async () => [
    hasJournal(lab, secondary, RESOURCE),
    await recordsJournal(lab, secondary, RESOURCE),
  ];
  await install(guest, secondary);
  expect(await engineRelease(guest, secondary)).toBe('0.5.0');
  await lab.power.crash(secondary);
  expect(await journal()).toEqual([true, true]);

  await Promise.all(lab.nodes.map((node) => lab.power.on(node)));
  expect(await guest.protected()).toBe(secondary);
  expect(await engineRelease(guest, secondary)).toBe('current');
  expect(await journal()).toEqual([false, false]);
  await Traffic.guestIsUp(lab);
  await verifier.closeAfterOutage();
});
