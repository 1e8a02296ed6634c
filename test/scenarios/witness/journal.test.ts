// A guest on an iSCSI unit resumes before the fencing ends. `npm run chaos -- --witness --disk shared` has more faults.
import { beforeAll, expect, test } from 'vitest';
import { poweredOff } from '../../chaos/pending-fencing.js';
import { TARGET, TARGET_ADDRESS, startTarget } from '../../lab/iscsi.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { hasJournal, recordsJournal, tuneWithJournal } from '../../lab/kemari/journal.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { WAIT, resumeOnJournal } from './journal-steps.js';

const DISK = `<disk type='network'>
  <source protocol='iscsi' name='${TARGET}/1'><host name='${TARGET_ADDRESS}'/></source><target dev='vda'/>
</disk>`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ qdevice: true, default_timers: true });
  const { lab } = guest;
  await startTarget(
    lab,
    `truncate -s 128M ${lab.run}/disks/store/unit
    admin --op new --mode logicalunit --tid 1 --lun 1 -b ${lab.run}/disks/store/unit
    admin --op bind --mode target --tid 1 --initiator-address ALL`,
  );
  await writeDomain(lab, RESOURCE, domainXml().replace('<devices>', `$&${DISK}`));
  await lab.node('n1').run(createCommand(RESOURCE));
  await guest.protected();
  await tuneWithJournal(guest);
});
useProtectedGuest(() => guest);

test('a respawned supervisor merges the journal after the fencing, and the guest is protected again', async () => {
  const { lab } = guest;
  const { secondary, verifier, fence } = await resumeOnJournal(guest);
  const record = await lab.node(secondary).run(['cat', `/run/kemari/${RESOURCE}/processes.json`]);
  const { supervisor } = JSON.parse(record) as { supervisor: { pid: number } };
  await lab.node(secondary).run(['kill', '-KILL', String(supervisor.pid)]);
  const says = async () => (await lab.exec(secondary, ['kemari', 'status', RESOURCE])).stdout;
  await waitFor('the reason', async () => (await says()).includes('journal waits for the fencing'), WAIT);
  await fence();
  expect((await guest.armed()).primary).toBe(secondary);
  await verifier.waitForEntries(20);
  await verifier.close();
  expect([hasJournal(lab, secondary, RESOURCE), await recordsJournal(lab, secondary, RESOURCE)]).toEqual([
    false,
    false,
  ]);
  expect(await guest.coldBoots()).toBe(1);
});

test('force-boot recovers the journal of a node that has left the cluster, if the old primary does not return', async () => {
  const { lab } = guest;
  const since_ms = Date.now();
  const { primary, secondary, verifier, fence } = await resumeOnJournal(guest);
  await verifier.close();
  await guest.killEngine(secondary);
  await waitFor(
    'the supervisor to notice',
    async () =>
      (await lab.node(secondary).run(['cat', `/var/log/kemari/${RESOURCE}.log`])).includes(
        'the engine is lost',
      ),
    WAIT,
  );
  // Pacemaker drops this attribute when the node leaves.
  await lab.node(secondary).run(['attrd_updater', '-p', '-n', `kemari-old-primary-${RESOURCE}`, '-D']);
  await fence();
  await poweredOff({ guest }, since_ms, [primary]);
  await lab.power.off(primary);
  await lab.idle(secondary);
  await guest.state(secondary, ['empty'], WAIT.timeout_ms);
  await lab.idle(secondary);
  expect([await guest.coldBoots(), hasJournal(lab, secondary, RESOURCE)]).toEqual([1, true]);

  expect(await lab.node(secondary).run(['kemari', 'force-boot', RESOURCE], WAIT)).toContain(
    'merges the failover journal',
  );
  await waitFor('the boot', async () => (await guest.coldBoots()) === 2, WAIT);
  const reader = await WriteVerifier.open(lab);
  expect(reader.entries).toBeGreaterThanOrEqual(verifier.entries);
  await reader.close();
  await lab.power.on(primary);
  await guest.protected();
});
