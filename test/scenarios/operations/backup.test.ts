// Backs up and restores a UEFI guest with a shared qcow2 disk and replicated variables, and lets backups fail.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { SLOW, expectRefusal, kemari, outputOf, pcsResource } from './disk-commands.js';

const IMAGE = '/srv/vm1.qcow2';
const NVRAM = '/var/lib/vm1_VARS.fd';
const UEFI = `<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE.fd</loader>
    <nvram template='/usr/share/OVMF/OVMF_VARS.fd'>${NVRAM}</nvram>`;

let guest: ProtectedGuest;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line], SLOW);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  await shell('n1', `qemu-img create -f qcow2 ${IMAGE} ${VERIFIER_DISK_SIZE}`);
  // A backup skips holes. This data, behind the verifier's entries, makes one at 1 MiB/s outlast the steps of its test.
  await shell('n1', `qemu-io -c 'write 440M 64M' ${IMAGE}`);
  const xml = domainXml({ disk: { source: IMAGE, format: 'qcow2' } }).replace('</os>', `${UEFI}</os>`);
  await writeDomain(lab, RESOURCE, xml);
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'vda:shared;nvram:replicated' }));
  const answers = async () => (await WriteVerifier.open(lab)).close().then(() => true);
  await waitFor('the guest to boot', answers, SLOW);
});
useProtectedGuest(() => guest);

test('a failed backup leaves no files and does not disturb the guest', async () => {
  const primary = await guest.primary();
  const { generation } = await guest.engine(primary);
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(100);
  const backup = (...more: string[]) => kemari(guest, primary, 'backup', ...more);

  expectRefusal(
    await kemari(guest, guest.other(primary), 'backup', '/srv/b'),
    `run this command on ${primary}`,
  );
  expectRefusal(await backup('/srv/b', '--rate', 'fast'), 'invalid --rate "fast"');
  expectRefusal(await backup('/srv'), '/srv is not empty');
  await shell(primary, 'mkdir /run/small && mount -t tmpfs -o size=128k small /run/small');
  expectRefusal(await backup('/run/small'), 'no space for /run/small/vda.img.partial');
  expect(await shell(primary, 'ls -A /run/small')).toBe('');

  // The command is the leader of a process group, as in a terminal.
  const line = `echo $$ >/run/backup.pid; exec kemari backup ${RESOURCE} /srv/b --rate 1`;
  const slow = guest.lab.exec(primary, ['setsid', '--wait', 'bash', '-c', line], SLOW);
  const signal = (name: string) => shell(primary, `kill -${name} -- -$(cat /run/backup.pid)`);
  const hasData = async () => Number(await shell(primary, 'stat -c %b /srv/b/vda.img.partial')) > 0;
  await waitFor('the backup to start', hasData, SLOW);
  expectRefusal(await backup('/srv/c'), 'another backup of this VM is running');
  // A stopped process behaves like a hung target.
  await signal('STOP');
  await verifier.waitForEntries(100);
  await signal('CONT');
  await signal('INT');
  expectRefusal(await slow, 'backup of vm1 failed: cancelled');
  expect(await shell(primary, 'ls /srv')).not.toMatch(/^[bc]$/m);

  await verifier.waitForEntries(20);
  await verifier.close();
  expect(await guest.engine(primary)).toMatchObject({ state: 'protected', generation });
});

test('a restore puts the disk and the UEFI variables back, even after an interruption', async () => {
  const primary = await guest.primary();
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  const before = verifier.entries;
  expect((await kemari(guest, primary, 'backup', '/srv/monday')).exit_code).toBe(0);
  expect(
    await shell(primary, 'cd /srv/monday; cmp domain.xml /etc/kemari/vm1.xml && stat -c "%a %n" . *'),
  ).toBe('700 .\n600 backup.json\n600 domain.xml\n600 nvram.img\n600 vda.img');
  await verifier.waitForEntries(20);
  await verifier.close();

  const restore = (...more: string[]) => kemari(guest, primary, 'restore', ...more);
  expectRefusal(await restore('/srv/monday'), 'vm1 is not stopped');
  await pcsResource(guest, 'disable');
  expectRefusal(await restore('/srv'), '/srv is not a complete backup');
  // The NVRAM file is written after the disk.
  await shell(primary, `mount --bind -o ro ${NVRAM} ${NVRAM}`);
  expectRefusal(await restore('/srv/monday'), `vm1 cannot start until you repeat it on ${primary}`);
  const promotions = await guest.promotions();
  await pcsResource(guest, 'enable');
  await shell(
    primary,
    'grep -q "a restore of vm1 is running or was interrupted" /var/log/pacemaker/pacemaker.log',
  );
  expect(await guest.promotions(), 'no node boots a half-restored VM').toBe(promotions);
  await pcsResource(guest, 'disable');

  await shell(primary, `umount ${NVRAM}; rm ${NVRAM} ${IMAGE}`);
  expect(outputOf(await restore('/srv/monday', '--json'))).toMatchObject({ disks: ['vda', 'nvram'] });
  await shell(primary, `cmp ${NVRAM} /srv/monday/nvram.img && qemu-img compare ${IMAGE} /srv/monday/vda.img`);
  await pcsResource(guest, 'cleanup');
  await pcsResource(guest, 'enable');
  await guest.state(primary, ['protected'], SLOW.timeout_ms);
  const restored = await waitFor('the guest to boot', () => WriteVerifier.open(guest.lab), SLOW);
  expect(restored.entries).toBeGreaterThanOrEqual(before);
  expect(restored.entries).toBeLessThan(verifier.entries);
  await restored.close();
});
