// A failover journal outlives its guest, because the operator disables the VM or the site loses power.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { hasJournal, journalPath, tuneWithJournal } from '../../lab/kemari/journal.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { delayCalls } from '../../lab/slow-storage.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { WAIT, resumeOnJournal } from './journal-steps.js';

const IMAGE = '/srv/vm1.qcow2';
const DISK = `<disk type='file'><driver type='qcow2'/><source file='${IMAGE}'/><target dev='vda'/></disk>`;
const JOURNAL = journalPath(RESOURCE);
const FENCING_FAILS = '/srv/fence_lab.fails_s';
const POLL = { ...WAIT, interval_ms: 1000 };

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ qdevice: true, default_timers: true });
  const { lab } = guest;
  await run('n1', 'qemu-img', 'create', '-f', 'qcow2', IMAGE, '128M');
  await writeDomain(lab, RESOURCE, domainXml().replace('<devices>', `$&${DISK}`));
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'shared' }));
  await guest.protected();
  await tuneWithJournal(guest);
});
useProtectedGuest(() => guest);

const run = (node: string, ...words: string[]) => guest.lab.node(node).run(words, WAIT);
const check = (node: string) => guest.lab.exec(node, ['kemari', 'status', '--check']);
const setSize = (node: string, mib: number) =>
  run(node, 'crm_resource', '-r', RESOURCE, '-p', 'failover_journal_mib', '-v', String(mib));

async function says(node: string, text: string): Promise<void> {
  const isSaid = async () => {
    const { stdout } = await check(node);
    if (stdout.includes(text)) return true;
    throw new Error(stdout);
  };
  await waitFor(`${node} to say "${text}"`, isSaid, POLL);
}

async function expectReported(node: string, holder: string): Promise<void> {
  const text = `the shared disks are incomplete until ${holder} has merged`;
  await says(node, text);
  expect((await check(node)).exit_code).toBe(1);
  const { stdout } = await guest.lab.exec(node, ['kemari', 'doctor']);
  expect(stdout).toMatch(new RegExp(`BAD +resource ${RESOURCE}: .*${text}`));
}

test('a disabled VM shuts down on a full journal, reports it, and merges it after the fencing', async () => {
  const { lab } = guest;
  await setSize('n1', 1);
  await lab.settled(WAIT.timeout_ms);
  const boots = await guest.coldBoots();
  const { primary, secondary, verifier, fence } = await resumeOnJournal(guest);
  await lab.node(secondary).run(['tee', FENCING_FAILS], { input: '3600' });
  await fence();
  await says(secondary, 'the failover journal is full');
  await setSize(secondary, 6);
  await verifier.waitForEntries(200);
  await says(secondary, 'the failover journal is full');

  await run(secondary, 'pcs', 'resource', 'disable', `${RESOURCE}-clone`);
  await says(secondary, `the merge waits for the fencing of ${primary}`);
  await expectReported(secondary, secondary);
  expect(await run(secondary, 'cat', `/var/log/kemari/${RESOURCE}.log`)).toContain('has powered itself off');

  await run(secondary, 'stonith_admin', '--confirm', primary);
  await waitFor('the merge', async () => (await check(secondary)).exit_code === 0, POLL);
  expect([hasJournal(lab, secondary, RESOURCE), await guest.coldBoots()]).toEqual([false, boots]);
  await run(secondary, 'qemu-img', 'info', IMAGE);

  await run(secondary, 'rm', FENCING_FAILS);
  await lab.power.on(primary);
  await run(secondary, 'pcs', 'resource', 'enable', `${RESOURCE}-clone`);
  await guest.protected();
  await Traffic.guestIsUp(lab);
  await verifier.closeAfterOutage();
});

test('after a site power failure, each node names the safe remedy, and then shows the progress of the merge', async () => {
  const { lab } = guest;
  const { primary, secondary, verifier } = await resumeOnJournal(guest);
  await run(secondary, 'touch', IMAGE);
  await lab.power.crash(secondary);
  await Promise.all([primary, secondary].map((node) => lab.power.on(node)));
  for (const node of lab.nodes) {
    await says(node, `run: touch ${JOURNAL}.apply`);
    await expectReported(node, secondary);
  }

  await delayCalls(lab, secondary, RESOURCE, IMAGE, 'flushes are slow');
  // A journal that is younger than the image's change time stands for a change time that the power failure has set back.
  await run(secondary, 'sh', '-c', `cp ${JOURNAL} ${JOURNAL}.new && mv ${JOURNAL}.new ${JOURNAL}`);
  await says(primary, 'the merge is running (batches left: ');
  await guest.protected();
  expect(await run(primary, 'crm_mon', '-1')).not.toContain('Failed Resource Actions');
  await Traffic.guestIsUp(lab);
  await verifier.closeAfterOutage();
});
