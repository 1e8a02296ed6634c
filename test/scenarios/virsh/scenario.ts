// The libvirt clients of one Debian release against a cluster of that release. The tests share the cluster.
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { startLibvirtd, virsh as libvirtdVirsh } from '../../lab/libvirt.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import type { ProtectedGuest } from '../protected-guest.js';
import { VirtManager } from './desktop.js';
import {
  background,
  buildSite,
  DISK,
  inGuest,
  PASSWORD,
  SCRIPTS,
  sshUri,
  WAIT,
  waitForText,
  WORKSTATION,
} from './site.js';

let guest: ProtectedGuest;
let web: ProtectedGuest;

const host = (name: string) => guest.lab.node(name);
const virsh = (node: string, ...words: string[]) => host(node).run(['virsh', '-q', '-c', 'kemari', ...words]);
const remoteVirsh = (node: string, ...words: string[]) =>
  host(WORKSTATION).run(['virsh', '-q', '-c', sshUri(node), ...words]);
const python = (...words: string[]) => ['/usr/bin/python3', `${SCRIPTS}/client.py`, ...words];
const shell = (line: string) => inGuest(guest.lab, line);
const bootId = () => shell('busybox cat /proc/sys/kernel/random/boot_id');
const protectedOn = (node: string) =>
  waitForText(() => virsh(node, 'desc', '--title', 'vm1'), /^vm1 \(protected\)/);

async function nodes(): Promise<[primary: string, secondary: string]> {
  const primary = await guest.primary();
  await protectedOn(primary);
  return [primary, guest.other(primary)];
}

/** Returns the error message of a virsh command that must fail. */
async function refusal(node: string, ...words: string[]): Promise<string> {
  const { exit_code, stderr } = await host(node).exec(['virsh', '-q', '-c', 'kemari', ...words]);
  expect([words, exit_code]).toEqual([words, 1]);
  return stderr;
}

async function watchEvents(node: string, name: string) {
  const events = await background(host(WORKSTATION), name, python('watch', sshUri(node)));
  await waitForText(events, /watching/);
  return events;
}

function reading(): void {
  test('virsh lists and describes both VMs, on the nodes and over SSH', async () => {
    const [primary, secondary] = await nodes();
    const webNode = await web.protected();
    const { qemu_pid } = await guest.engine(primary);
    expect(await remoteVirsh(primary, 'list', '--title')).toMatch(
      new RegExp(`${qemu_pid} +vm1 +running +vm1 \\(protected\\)`),
    );
    expect(await virsh(secondary, 'list', '--title')).toMatch(
      new RegExp(`vm1 +paused +vm1 \\(protected, runs on ${primary}\\)`),
    );
    expect(await virsh(primary, 'dominfo', 'vm1')).toMatch(/CPU\(s\): +1\n.*Max memory: +262144 KiB/s);
    for (const name of ['web', 'vm2']) expect(await virsh(webNode, 'domstate', name)).toContain('running');
    expect(await virsh(primary, 'domblklist', 'vm1')).toMatch(/vda +\/srv\/vm1.img\s+hdc +-/);
    expect(await virsh(primary, 'domiflist', 'vm1')).toMatch(/kvm1 +bridge +br0 +virtio +52:54:00:6b:00:01/);
    for (const [one, name] of [
      [guest, 'vm1'],
      [web, 'web'],
    ] as const) {
      const node = await one.primary();
      const port = 5900 + Number((await virsh(node, 'vncdisplay', name)).split(':')[1]);
      const listener = await host(node).run(['ss', '-Hltnp', `sport = ${port}`]);
      expect(listener).toContain(`pid=${(await one.engine(node)).qemu_pid},`);
    }
    for (const node of [primary, secondary])
      expect(await virsh(node, 'dumpxml web --security-info; dumpxml web --inactive')).not.toContain(
        PASSWORD,
      );
  });

  test('domstats, the exporter and python3-libvirt report what the guest does', async () => {
    const [primary] = await nodes();
    const stats = async () => {
      const lines = (await virsh(primary, 'domstats', 'vm1')).matchAll(/^ +(\S+)=(\d+)$/gm);
      return new Map([...lines].map(([, name, value]) => [name, Number(value)]));
    };
    await bootId();
    const before = await stats();
    await shell('busybox dd if=/dev/zero of=/dev/vda bs=64k count=48 conv=fsync 2>/dev/null; echo written');
    await shell(
      'busybox dd if=/dev/vda of=/dev/null bs=64k count=16 skip=512 iflag=direct 2>/dev/null; echo read',
    );
    await shell(`busybox printf %0500000d 0; echo`);
    const after = await stats();
    const growth = (name: string) => (after.get(name) ?? NaN) - (before.get(name) ?? NaN);
    expect([growth('block.0.wr.bytes'), growth('block.0.rd.bytes')]).toEqual([3 << 20, 1 << 20]);
    expect(after.get('block.0.capacity')).toBe(64 << 20);
    expect(growth('net.0.tx.bytes')).toBeGreaterThan(500_000);
    expect(growth('net.0.rx.bytes')).toBeLessThan(growth('net.0.tx.bytes'));
    expect(growth('cpu.time')).toBeGreaterThan(0);
    expect(after.get('vcpu.0.time')).toBeGreaterThan(0);

    const options = ['--libvirt.uri=kemari', '--web.listen-address=127.0.0.1:9177'];
    await background(host(primary), 'exporter', ['prometheus-libvirt-exporter', ...options]);
    const fetch =
      'import urllib.request as r; print(r.urlopen("http://127.0.0.1:9177/metrics").read().decode())';
    const metrics = await waitForText(() => host(primary).run(['python3', '-c', fetch]), /^libvirt_up 1$/m);
    const metric = (name: string) =>
      Number(new RegExp(`^${name}{.*domain="vm1".*} (.+)$`, 'm').exec(metrics)?.[1]);
    expect(metric('libvirt_domain_info_cpu_time_seconds_total')).toBeGreaterThan(0);
    expect(metric('libvirt_domain_block_stats_write_bytes_total')).toBe(after.get('block.0.wr.bytes'));
    expect(metric('libvirt_domain_interface_stats_transmit_bytes_total')).toBeGreaterThan(500_000);

    const DENIED = 29;
    expect(JSON.parse(await host(WORKSTATION).run(python('describe', sshUri(primary))))).toMatchObject({
      vm1: [1, 262_144, 1, 1, DENIED],
    });
  });

  test('the console and the guest agent answer', async () => {
    const [primary, secondary] = await nodes();
    await shell('busybox setsid busybox sh -i </dev/ttyS0 >/dev/ttyS0 2>&1 & echo started');
    expect(await host(WORKSTATION).run(python('console', sshUri(primary), 'vm1'), WAIT)).toContain(
      'console-42',
    );

    const ping = () => virsh(primary, 'qemu-agent-command', 'vm1', '{"execute":"guest-ping"}');
    await waitForText(ping, /^{"return":{}}/);
    expect(await virsh(primary, 'domifaddr', 'vm1', '--source', 'agent')).toMatch(
      /eth0 +52:54:00:6b:00:01 +ipv4 +10.77.3.10\/24/,
    );
    expect(await refusal(primary, 'qemu-agent-command', 'vm1', '{"execute":"x"}')).toContain(
      'CommandNotFound',
    );
    expect(await refusal(secondary, 'reset', 'vm1')).toContain(`it runs on ${primary}`);
    expect(await refusal(await web.primary(), 'domifaddr', 'web')).toContain('has no guest agent');
  });
}

function refusing(): void {
  test('refused commands name a remedy, and a real libvirtd is unaffected', async () => {
    const [primary, secondary] = await nodes();
    const boot = await bootId();
    for (const [node, command, remedy] of [
      [secondary, 'undefine vm1', 'pcs resource delete'],
      [secondary, 'undefine vm1 --remove-all-storage', 'only on stopped domains'],
      [secondary, 'resume vm1', `it runs on ${primary}`],
      [secondary, 'start vm1', 'already active'],
      [primary, 'define /etc/kemari/vm1.xml', 'kemari import'],
      [primary, 'detach-disk vm1 vda', '/etc/kemari/RESOURCE.xml'],
      [primary, 'managedsave vm1', 'not supported'],
      [primary, 'snapshot-create-as vm1', 'kemari backup'],
      [primary, 'shutdown vm1 --mode agent', 'shutdown_mode=agent'],
      [primary, 'migrate --p2p vm1 qemu+ssh://n3/system', `name ${secondary}`],
    ] as const)
      expect(await refusal(node, command)).toContain(remedy);

    await host(primary).run(['pcs', 'resource', 'unmanage', 'vm1']);
    expect(await refusal(primary, 'destroy', 'vm1')).toContain('pcs resource manage vm1');
    await host(primary).run(['pcs', 'resource', 'manage', 'vm1']);

    const nobody = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups', 'env', 'HOME=/tmp'];
    const uri = 'qemu+ext:///system?command=/usr/lib/kemari/libvirt-server';
    expect((await host(primary).exec([...nobody, 'virsh', '-c', uri, 'list'])).stderr).toContain(
      'needs root',
    );

    await startLibvirtd(host(secondary));
    const libvirtd = `qemu+ssh://${secondary}/system`;
    expect(await refusal(primary, 'migrate', '--live', 'vm1', libvirtd)).toContain('needs-a-kemari-uri');
    expect(await libvirtdVirsh(host(secondary), 'list', '--all')).toBe('');
    expect(await virsh(secondary, 'list', '--all', '--name')).toMatch(/vm1\s+web|web\s+vm1/);
    await host(primary).run(['test', '-s', DISK]);
    expect([await guest.primary(), await bootId()]).toEqual([primary, boot]);
  });

  test.each([
    ['primary', /Delete or Force Off is not supported/],
    ['secondary', /undefining a domain is not supported[^]*deleting or changing a volume is not supported/],
  ])("virt-manager's Delete on the %s keeps the guest and its disk", async (role, error) => {
    const [primary, secondary] = await nodes();
    const boot = await bootId();
    const node = host(role === 'primary' ? primary : secondary);
    const manager = await VirtManager.start(node, 'kemari', '--show-domain-delete', 'vm1');
    onTestFinished(() => manager.stop());
    await manager.logs(/Showing delete wizard/);
    await manager.focusWindow(2);
    await manager.xdotool('key', 'alt+d');
    await manager.focusWindow(3);
    await manager.xdotool('key', 'alt+y');
    await manager.logs(error);
    await node.run(['test', '-s', DISK]);
    expect([await guest.protected(), await bootId()]).toEqual([primary, boot]);
  });

  test('stalled and hostile clients affect neither the guest nor the monitor', async () => {
    const [primary] = await nodes();
    const { generation } = await guest.engine(primary);
    const traffic = await startTraffic(guest);
    const server = '/usr/lib/kemari/libvirt-server';
    const garbage = await host(primary).exec([server], { input: 'GET / HTTP/1.1\r\n'.repeat(100) });
    expect([garbage.exit_code, garbage.stderr]).toEqual([1, expect.stringContaining('a packet has')]);
    // More clients than the engine has control connections. Each sends many calls and reads no reply.
    const flood = await background(host(primary), 'flood', python('flood', server, '17'));
    const [pid = ''] = (await waitForText(flood, /flooding/)).split(' ');
    await traffic.answered(50);
    const monitor = ['crm_resource', '--resource', 'vm1', '--force-check'];
    const PROMOTED = 8;
    expect((await host(primary).exec(monitor)).exit_code).toBe(PROMOTED);
    await host(primary).run(['kill', pid]);
    const servers = async () => (await host(primary).exec(['pgrep', '-cf', 'libvirt-server$'])).stdout;
    await waitForText(servers, /^0$/);
    expect(await guest.engine(primary)).toMatchObject({ state: 'protected', generation });
  });
}

function acting(): void {
  test("virt-manager on the workstation types into the guest's display", async () => {
    const [primary] = await nodes();
    await shell('busybox setsid busybox sh -i </dev/tty1 >/dev/tty1 2>&1 & echo started');
    const manager = await VirtManager.start(
      host(WORKSTATION),
      sshUri(primary),
      '--show-domain-console',
      'vm1',
    );
    onTestFinished(() => manager.stop());
    await manager.logs(/Viewer connected/);
    const window = await manager.focusWindow(1);
    await manager.xdotool('mousemove', '--window', window, '300', '300', 'click', '1');
    await manager.xdotool('type', '--delay', '100', 'echo typed in the display >/typed');
    await manager.xdotool('key', 'Return');
    await waitForText(() => shell('busybox cat /typed; echo'), /^typed in the display$/);
  });

  test('blockresize and change-media reach the guest', async () => {
    const [primary, secondary] = await nodes();
    await virsh(primary, 'blockresize', 'vm1', DISK, '96M');
    await waitForText(() => shell('busybox cat /sys/block/vda/size'), new RegExp(`^${(96 << 20) / 512}$`));
    expect(await virsh(primary, 'domstats', 'vm1', '--block')).toContain(`block.0.capacity=${96 << 20}`);
    expect(await refusal(primary, 'blockresize', 'vm1', 'vda', '32M')).toMatch(/shrink|smaller/);

    const image = '/srv/label.iso';
    // The signature of an ISO 9660 volume descriptor is in sector 16.
    await host(primary).run([
      'sh',
      '-c',
      'truncate -s 32K "$0"; printf "\\001CD001" >>"$0"; truncate -s 1M "$0"',
      image,
    ]);
    const signature = () => shell('busybox dd if=/dev/sr0 bs=1 skip=32769 count=5 2>/dev/null; echo');
    await virsh(primary, 'change-media', 'vm1', 'hdc', image, '--insert');
    await waitForText(signature, /^CD001$/);
    for (const node of [primary, secondary]) expect(await virsh(node, 'domblklist', 'vm1')).toContain(image);
    await virsh(primary, 'change-media', 'vm1', 'hdc', '--eject', '--force');
    await waitForText(signature, /^$/);
    expect(await virsh(primary, 'domblklist', 'vm1')).toMatch(/hdc +-/);
  });

  test.each(['reboot', 'reset'])('%s boots the guest again in the same QEMU', async (command) => {
    const [primary] = await nodes();
    const [before, { qemu_pid }] = [await bootId(), await guest.engine(primary)];
    await virsh(primary, command, 'vm1');
    await waitFor('the next boot', async () => (await bootId()) !== before, WAIT);
    expect(await guest.engine(primary)).toMatchObject({ state: 'protected', qemu_pid });
  });

  test('migrate moves the guest with and without --p2p, and leaves no constraint', async () => {
    const [first, second] = await nodes();
    await bootId();
    const traffic = await startTraffic(guest);
    const events = await watchEvents(first, 'migration');
    await virsh(first, 'migrate', '--live', '--p2p', 'vm1', `qemu+ssh://${second}/system`);
    expect(await virsh(second, 'domstate', 'vm1', '--reason')).toContain('running (migrated)');
    await protectedOn(second);
    await remoteVirsh(second, 'migrate', '--live', 'vm1', sshUri(first));
    expect(await guest.primary()).toBe(first);
    await waitForText(events, /vm1 lifecycle 5 3$[^]*vm1 lifecycle 2 1$/m);
    expect(await host(first).run(['cibadmin', '--query', '--scope', 'constraints'])).not.toContain(
      'kemari-move',
    );
    await traffic.answered(50);
  });

  test.each([
    ['shutdown', 1],
    ['destroy', 0],
  ])('%s disables the resource, and start boots the guest again', async (command, presses) => {
    const [primary] = await nodes();
    const before = await bootId();
    const count = async () => {
      const read = (node: string) => host(node).run(['cat', '/var/log/kemari/vm1.console']);
      return (await Promise.all(guest.lab.nodes.map(read))).join().split('POWER BUTTON').length;
    };
    const [events, pressed] = [await watchEvents(primary, command), await count()];
    await virsh(primary, command, 'vm1');
    await waitForText(() => virsh(primary, 'domstate', 'vm1'), /shut off/);
    // "Shut off" means that no node has the disk open any more.
    const { vms, instances } = await guest.lab.status(primary);
    expect(vms).toContainEqual(expect.objectContaining({ id: 'vm1', disabled: true }));
    expect(instances.filter(({ resource }) => resource === 'vm1')).toEqual([]);
    expect(await count()).toBe(pressed + presses);
    await waitForText(events, /vm1 lifecycle 5 0$/m);
    await virsh(primary, 'start', 'vm1');
    expect(await virsh(await guest.primary(), 'domstate', 'vm1', '--reason')).toContain('running (booted)');
    expect(await bootId()).not.toBe(before);
  });

  test('a connected client sees a failover', async () => {
    const [primary, secondary] = await nodes();
    const boot = await bootId();
    const events = await watchEvents(secondary, 'failover');
    const manager = await VirtManager.start(
      host(WORKSTATION),
      sshUri(secondary),
      '--show-domain-console',
      'vm1',
    );
    onTestFinished(() => manager.stop());
    await manager.logs(/Showing VM details/);
    await guest.lab.power.crash(primary);
    await waitForText(events, /vm1 lifecycle 2 1$[^]*vm1 title vm1 \(NOT protected/m);
    await manager.logs(/Viewer connected/);
    expect(await guest.protected()).toBe(secondary);
    await waitForText(events, /vm1 title vm1 \(protected\)$/m);
    expect(await bootId()).toBe(boot);
  });
}

/** @param debian the image of the hosts; undefined selects this machine's Debian 12 */
export function defineScenario(debian: string | undefined): void {
  beforeAll(async () => {
    [guest, web] = await buildSite(debian);
  });
  useProtectedGuest(() => guest);
  reading();
  refusing();
  acting();
}
