// Backs up and restores a Debian guest with a replicated disk and qemu-ga, while a client commits to PostgreSQL.
import { beforeAll, expect, test } from 'vitest';
import { assertNoFileSystemErrors } from '../../chaos/databases.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { DATABASES, ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { SLOW, exists, expectRefusal, kemari, outputOf, pcsResource } from './disk-commands.js';

const IMAGE = DATABASES.replicated;
const CHANNEL = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>";
const LEFT_FROZEN = 'has left its file systems frozen';
const POLL = { timeout: 90_000, interval: 1000 };
/** Asks the supervisor for a freeze and exits, like a backup that is killed at that moment. */
const FREEZE = `
import socket
with socket.socket(socket.AF_UNIX) as supervisor:
    supervisor.connect("/run/kemari/${RESOURCE}/supervisor.sock")
    supervisor.sendall(b'{"v":1,"id":1,"command":"freeze"}\\n')
    print(supervisor.makefile().readline())`;
/** Freezes through the guest agent and exits, like a script of the site that dies. */
const FOREIGN_FREEZE = `
import socket
with socket.socket(socket.AF_UNIX) as agent:
    agent.connect("/run/kemari/${RESOURCE}/guest-agent.sock")
    agent.sendall(b'{"execute":"guest-fsfreeze-freeze"}\\n')
    print(agent.makefile().readline())`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  await lab.node('n1').run(['cp', '--sparse=always', '/run/project/cache/guest-disk/disk.img', IMAGE], SLOW);
  await lab.node('n2').run(['truncate', '-s', '1G', IMAGE]);
  const xml = domainXml({ disk: { source: IMAGE, has_system: true }, memory_mib: 512 })
    .replace('</cmdline>', ' kemari.modules=virtio_console</cmdline>')
    .replace('</devices>', `${CHANNEL}</devices>`);
  await writeDomain(lab, RESOURCE, xml);
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
  await guest.state('n1', ['protected'], SLOW.timeout_ms);
});
useProtectedGuest(() => guest);

async function freeze(node: string): Promise<void> {
  const reply = await guest.lab.node(node).run(['python3', '-c', FREEZE]);
  expect(JSON.parse(reply)).toMatchObject({ ok: { count: 1 } });
}

test('the restored guest has every commit that was acknowledged before the backup', async () => {
  const { lab } = guest;
  const primary = await guest.primary();
  const other = guest.other(primary);
  const verifier = await WriteVerifier.open(lab, 'PostgreSQL');
  await verifier.waitForEntries(10);
  const [before, { generation }] = [verifier.entries, await guest.engine(primary)];
  const backup = outputOf(await kemari(guest, primary, 'backup', '/srv/monday', '--rate', '100', '--json'));
  expect(backup).toMatchObject({ frozen_file_systems: 1, disks: [{ name: 'vda', bytes: 2 ** 30 }] });
  expect(backup['checkpoint']).toBeGreaterThan(0);
  expect(verifier.entries, 'commits continue during the backup').toBeGreaterThan(before);
  expect(await guest.engine(primary)).toMatchObject({ state: 'protected', generation });
  await verifier.waitForEntries(10);
  await verifier.close();
  // A frozen file system needs no journal replay.
  expect(await lab.node(primary).run(['dumpe2fs', '-h', '/srv/monday/vda.img'])).not.toContain(
    'needs_recovery',
  );
  await lab.node(primary).run(['e2fsck', '-fn', '/srv/monday/vda.img']);
  const info = await lab.node(primary).run(['qemu-img', 'info', '--output=json', '/srv/monday/vda.img']);
  expect((JSON.parse(info) as { 'actual-size': number })['actual-size']).toBeLessThan(2 ** 29);

  await pcsResource(guest, 'disable');
  // The other node has shut the guest down, so it has the newest state until the restore.
  expect((await kemari(guest, primary, 'restore', '/srv/monday')).exit_code).toBe(0);
  await pcsResource(guest, 'enable');
  await guest.state(primary, ['protected'], SLOW.timeout_ms);
  // Check the resynchronized copy as well.
  await pcsResource(guest, 'move', other, '--promoted');
  expect(await guest.protected()).toBe(other);
  const restored = await WriteVerifier.open(lab, 'PostgreSQL');
  expect(restored.entries).toBeGreaterThanOrEqual(before);
  expect(restored.entries).toBeLessThan(verifier.entries);
  await restored.waitForEntries(5);
  await restored.close();
  await assertNoFileSystemErrors(lab);
});

test('the guest is thawed if the command dies during the freeze', async () => {
  const verifier = await WriteVerifier.open(guest.lab, 'PostgreSQL');
  await freeze(await guest.primary());
  await verifier.waitForEntries(10);
  await verifier.close();
  expect(await guest.supervisorLogs()).not.toContain(LEFT_FROZEN);
});

test('a freeze that another program has left fails the check, until the printed command thaws the guest', async () => {
  const primary = await guest.primary();
  const check = () => guest.lab.exec(guest.other(primary), ['kemari', 'status', '--check']);
  const verifier = await WriteVerifier.open(guest.lab, 'PostgreSQL');
  await guest.lab.node(primary).run(['python3', '-c', FOREIGN_FREEZE]);
  await expect.poll(async () => (await check()).stdout, POLL).toContain(LEFT_FROZEN);
  const { exit_code, stdout } = await check();
  expect(exit_code).toBe(1);
  await guest.lab.node(primary).run(['sh', '-c', /thaws them: (.*)/.exec(stdout)?.[1] ?? 'false']);
  await verifier.waitForEntries(10);
  await verifier.close();
  await expect.poll(async () => (await check()).exit_code, POLL).toBe(0);
});

test('a failover fails the backup, and the new primary thaws the guest', async () => {
  const primary = await guest.primary();
  const thaws = async () => (await guest.supervisorLogs()).split("thawed the guest's file systems").length;
  const verifier = await WriteVerifier.open(guest.lab, 'PostgreSQL');
  const backup = kemari(guest, primary, 'backup', '/srv/tuesday', '--rate', '1');
  await waitFor('the backup to start', () => exists(guest, primary, '/srv/tuesday/vda.img.partial'), SLOW);
  const before = await thaws();
  await freeze(primary);
  await guest.killQemu(primary);
  expectRefusal(await backup, /backup of vm1 failed: .*(failed over|changed its role|no longer runs)/);
  expect(await exists(guest, primary, '/srv/tuesday')).toBe(false);
  await guest.promotedOn(guest.other(primary), SLOW.timeout_ms);
  await verifier.waitForEntries(10);
  await verifier.close();
  expect(await thaws()).toBe(before + 1);
});
