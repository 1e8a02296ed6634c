// Names with other scripts, spaces, quotes and commas. libvirt accepts them all.
import { beforeAll, expect, test } from 'vitest';
import { domainXml } from '../../lab/kemari/domain.js';
import { GUEST_KERNEL } from '../../lab/kemari/install.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { startTraffic } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { WAIT, awaitReason, awaitService, useCluster } from './boot-steps.js';

const TEXT = `büro "диск", l'été & 漢😀`;
const SHARED = `/srv/${TEXT}.img`;
const REPLICATED = `/var/lib/${TEXT}.img`;
const EXPORTED = `/srv/${TEXT}.export`;
const MEDIUM = `/srv/${TEXT}.iso`;
const KERNEL = `/srv/${TEXT}.kernel`;
const CONSOLE_LOG = `/var/log/${TEXT}.log`;
/** Pacemaker 2.1.5 itself loses a quote that follows a non-ASCII character in a parameter. */
const CONFIG = '/etc/kemari/büro диск, 1.xml';

const escaped = (text: string) => text.replaceAll(/["&']/g, (one) => `&#${one.charCodeAt(0)};`);
const file = (path: string, target: string) =>
  `<disk type='file'><driver type='raw'/><source file='${escaped(path)}'/><target dev='${target}' bus='virtio'/></disk>`;
const DEVICES = `${file(SHARED, 'vda')}${file(REPLICATED, 'vdb')}
  <disk type='network'><driver type='raw'/><target dev='vdc' bus='virtio'/><readonly/>
    <source protocol='nbd' name='${escaped(TEXT)}'><host name='127.0.0.1'/></source></disk>
  <disk type='file' device='cdrom'><source file='${escaped(MEDIUM)}'/><target dev='hdc' bus='ide'/></disk>
  <console type='file'><source path='${escaped(CONSOLE_LOG)}'/></console>`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
});
useCluster(() => guest);

const run = (node: string, ...command: string[]) => guest.lab.node(node).run(command);
const output = async (node: string, ...command: string[]) => {
  const { stdout, stderr } = await guest.lab.exec(node, command);
  return stdout + stderr;
};

test('a guest with such paths and names boots, moves and is backed up', async () => {
  const xml = domainXml()
    .replace('>vm1<', () => `>${escaped(TEXT)}<`)
    .replace(GUEST_KERNEL, () => escaped(KERNEL))
    .replace("<console type='pty'/>", () => DEVICES);
  await run('n1', 'truncate', '-s', '16M', SHARED, EXPORTED, MEDIUM);
  await run('n1', 'cp', GUEST_KERNEL, KERNEL);
  await guest.lab.node('n1').run(['tee', REPLICATED], { input: 'data' });
  for (const node of guest.lab.nodes) {
    await run(node, 'truncate', '-s', '16M', REPLICATED);
    await run(node, ...'qemu-nbd --fork -t -r -e 8 -f raw -b 127.0.0.1 -x'.split(' '), TEXT, EXPORTED);
    await guest.lab.node(node).run(['tee', CONFIG], { input: xml });
  }
  await run('n1', 'kemari', 'check-config', CONFIG);
  await run('n1', ...createCommand(RESOURCE, { config: CONFIG, disk_mode: 'vda:shared;vdb:replicated' }));
  const primary = await guest.protected();
  const traffic = await startTraffic(guest);
  await run(primary, 'kemari', 'backup', RESOURCE, `/srv/${TEXT}`);
  await run(primary, 'test', '-s', CONSOLE_LOG);
  await run(primary, ...moveCommand(RESOURCE, guest.other(primary)));
  await traffic.answered(50);
  expect(await guest.protected()).toBe(guest.other(primary));
});

test('status and doctor spell a missing path as the domain XML does', async () => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  await run(secondary, 'mv', REPLICATED, '/var/lib/away');
  await awaitReason(guest, primary, REPLICATED);
  expect(await output(primary, 'kemari', 'doctor')).toContain(REPLICATED);
  const metrics = await run(primary, 'kemari', 'metrics');
  expect(metrics).toContain('kemari_vm_protected{vm="vm1"} 0');
  await run(secondary, 'mv', '/var/lib/away', REPLICATED);
  await run(primary, 'kemari', 'status', '--wait');

  await run(primary, 'pcs', 'resource', 'disable', `${RESOURCE}-clone`, '--wait');
  await run(primary, 'mv', SHARED, '/srv/away');
  await run(primary, 'pcs', 'resource', 'enable', `${RESOURCE}-clone`);
  await awaitReason(guest, primary, `${SHARED} was not found (ENOENT): check that its storage is mounted`);
  await expect
    .poll(() => output(primary, 'crm_mon', '-1'), { timeout: WAIT.timeout_ms })
    .toContain(String.raw`/srv/b\u00fcro`);
  await run(primary, 'mv', '/srv/away', SHARED);
  await guest.protected();
  await awaitService(guest);
});
