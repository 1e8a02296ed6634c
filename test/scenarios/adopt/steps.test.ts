// Interrupts kemari adopt and kemari release at each step, and makes an adoption fail. The small guest boots in seconds.
import { beforeAll, expect, test } from 'vitest';
import { domainXml } from '../../lab/kemari/domain.js';
import { openShell } from '../../lab/kemari/shell-session.js';
import type { Lab } from '../../lab/lab.js';
import { virsh } from '../../lab/libvirt.js';
import { waitFor } from '../../lab/wait-for.js';
import { expectRefusal } from '../operations/disk-commands.js';
import type { ProtectedGuest } from '../protected-guest.js';
import { owners, shell, startHosts, succeed, useConsecutiveSteps } from './hosts.js';

const LOCAL_DISK = '/var/lib/libvirt/images/vm1.img';
const SHARED_DISK = '/srv/vm1.img';
const XML_FILE = '/srv/vm1.xml';
const EMULATOR = '/usr/local/bin/qemu-system-x86_64';
const UUID = '6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f';
const OTHER_UUID = '00000000-3a4b-4c5d-8e6f-7a8b9c0d1e2f';
const TPM_DIRECTORY = `/var/lib/libvirt/swtpm/${UUID}/tpm2`;
const DEFINE_NETWORK = `virsh net-define <(echo "<network><name>lan</name><forward mode='bridge'/><bridge name='br0'/></network>")`;
const START_POOL =
  'virsh pool-define-as images dir --target /var/lib/libvirt/images && virsh pool-start --build images';
const SERVE_NBD =
  'truncate -s 1M /srv/nbd.img && qemu-nbd --fork -t -e 0 -b 127.0.0.1 --image-opts driver=file,locking=off,filename=/srv/nbd.img >/dev/null 2>&1';
const SLOW = { timeout: 600_000 };

/**
 * Runs a command, and kills its process group when it announces a step that /srv/seen does not list yet.
 * Exits with 137 then, and otherwise with the command's code.
 */
const INTERRUPT = String.raw`set -m
rm -f /tmp/output; mkfifo /tmp/output
"$@" >/tmp/output &
while IFS= read -r line; do
  [[ $line == Running* || $line == vm1:* ]] || continue
  [[ $line == Running* ]] || line='the wait for protection'
  grep -qxF -- "$line" /srv/seen && continue
  echo "$line" | tee -a /srv/seen
  kill -KILL -- -$!
  break
done </tmp/output
wait $! 2>/dev/null`;
const KILLED = 137;

/** A remote shell that waits for /srv/go if the guest does not run. */
const HOLDING_SHELL = `virsh domstate vm1 2>&1 | grep -q running || { touch /srv/held; until [ -e /srv/go ]; do sleep 0.1; done; }
exec ssh "$@"`;

let guest: ProtectedGuest;
let lab: Lab;
/** The last text that the guest has written to its disk. */
let text = 'initial';

function xmlOf(disk: string, cmdline = ''): string {
  return domainXml({ disk: { source: disk } })
    .replace("type='kvm'", "type='qemu'")
    .replace('</cmdline>', ` kemari.shell=1${cmdline}</cmdline>`)
    .replace('</devices>', "<tpm model='tpm-crb'><backend type='emulator'/></tpm></devices>");
}

/** Checks that the guest reads its last write, and writes again. */
async function checkDisk(next: string): Promise<void> {
  const session = await openShell(lab);
  expect(await session.run('busybox head -n 1 /dev/vda')).toBe(text);
  expect(await session.run(`echo ${next} | busybox dd of=/dev/vda conv=sync,fsync 2>/dev/null`)).toBe('');
  await session.close();
  text = next;
}

/** Repeats the command until it completes. Returns the steps at which it was killed. */
async function interruptAtEachStep(node: string, command: string): Promise<string[]> {
  await lab.node(node).run(['tee', '/srv/interrupt'], { input: INTERRUPT });
  await lab.node(node).run(['truncate', '-s', '0', '/srv/seen']);
  for (const steps: string[] = []; ;) {
    const { exit_code, stdout, stderr } = await shell(lab, node, `bash /srv/interrupt ${command}`);
    const found = await owners(lab);
    if (found.includes('kemari')) expect(found, stdout).toEqual(['kemari']);
    if (exit_code === 0) return steps;
    expect(exit_code, stderr).toBe(KILLED);
    steps.push(stdout);
  }
}

async function expectUnderLibvirt(node: string): Promise<void> {
  expect(await owners(lab)).toEqual([node]);
  expect(await virsh(lab.node(node), 'domstate', 'vm1')).toBe('running');
}

/** Replaces the domain. The disk gets the guest's last text. */
async function replaceDomain(xml: string, disk: string): Promise<void> {
  const remove = 'virsh destroy vm1; virsh undefine --tpm vm1; rm -f /etc/kemari/vm1.xml';
  for (const node of lab.nodes) await shell(lab, node, `${remove} ${LOCAL_DISK} ${SHARED_DISK}`);
  await lab.node('n1').run(['tee', XML_FILE], { input: xml });
  await succeed(
    lab,
    'n1',
    `mkdir -p /var/lib/libvirt/images; echo ${text} >${disk}; truncate -s 16M ${disk}`,
  );
}

beforeAll(async () => {
  guest = await startHosts();
  lab = guest.lab;
});
useConsecutiveSteps(() => lab);

test('adopt checks the other node before it changes anything', SLOW, async () => {
  const xml = xmlOf(LOCAL_DISK)
    .replace("<disk type='file'", "<disk type='volume'")
    .replace(`file='${LOCAL_DISK}'`, "pool='images' volume='vm1.img'")
    .replace("<interface type='bridge'", "<interface type='network'")
    .replace("bridge='br0'", "network='lan'");
  await replaceDomain(xml, LOCAL_DISK);
  await succeed(lab, 'n1', `${START_POOL} && ${DEFINE_NETWORK} && virsh net-start lan`);
  // This pool starts before the image exists.
  await succeed(lab, 'n2', START_POOL);
  await succeed(lab, 'n1', `virsh define ${XML_FILE} && virsh autostart vm1 && virsh start vm1`);
  await checkDisk('under-libvirt');
  await succeed(lab, 'n2', `ip link set br0 down name br9; install -D /etc/passwd ${LOCAL_DISK}`);
  await succeed(lab, 'n2', `install -D /etc/passwd ${TPM_DIRECTORY}/tpm2-00.permall`);
  const refused = await shell(lab, 'n1', 'kemari adopt vm1 --yes');
  expectRefusal(refused, `${TPM_DIRECTORY} has data on n2`);
  expectRefusal(refused, 'n2: this host has no bridge br0');
  expectRefusal(refused, `${LOCAL_DISK} has data on n2`);
  await succeed(
    lab,
    'n2',
    `ip link set br9 name br0; ip link set br0 up; cmp /etc/passwd ${LOCAL_DISK} && rm ${LOCAL_DISK}`,
  );
  await succeed(lab, 'n2', `mv ${TPM_DIRECTORY} ${TPM_DIRECTORY}.old`);

  await succeed(lab, 'n2', `virsh define <(sed s/${UUID}/${OTHER_UUID}/ ${XML_FILE})`);
  const undefine = `virsh undefine --keep-nvram --keep-tpm ${OTHER_UUID}`;
  expectRefusal(await shell(lab, 'n1', 'kemari adopt vm1 --yes'), new RegExp(`check n2: .*${undefine},`));
  await succeed(lab, 'n2', undefine);

  expectRefusal(await shell(lab, 'n1', 'kemari adopt vm1'), 'confirm with --yes');
  expectRefusal(await shell(lab, 'n1', 'kemari adopt vm1 --yes --rsh false'), 'failed to check n2');
  expectRefusal(await shell(lab, 'n2', 'kemari adopt vm1 --yes'), 'libvirt on n2 has no domain vm1');
  const plan: unknown = JSON.parse(await succeed(lab, 'n1', 'kemari adopt vm1 --dry-run --json'));
  const command = 'pcs resource create vm1 ocf:kemari:vm disk_mode=replicated promotable';
  expect(plan).toMatchObject({
    result: 'planned',
    steps: expect.arrayContaining([{ node: 'n1', command }]) as unknown,
  });
  for (const node of lab.nodes) expect(await succeed(lab, node, 'ls -A /etc/kemari')).toBe('');
  await expectUnderLibvirt('n1');
});

test(
  'adopt asks about a disk that it cannot identify, and changes nothing without a confirmation',
  SLOW,
  async () => {
    const xml = domainXml({ number: 2, disk: { source: 10809 } }).replace("type='kvm'", "type='qemu'");
    await lab.node('n1').run(['sh', '-c', 'cat >/srv/vm2.xml && virsh define /srv/vm2.xml'], { input: xml });
    expectRefusal(await shell(lab, 'n1', 'kemari adopt vm2 --yes'), /n2: .*127\.0\.0\.1:10809/);
    for (const node of lab.nodes) await succeed(lab, node, SERVE_NBD);
    expectRefusal(await shell(lab, 'n1', 'kemari adopt vm2 --yes'), 'add --disk-mode vda:shared');
    const { exit_code, stdout } = await shell(
      lab,
      'n1',
      String.raw`printf 'shared\nn\n' | script -qec 'kemari adopt vm2' /dev/null`,
    );
    expect(stdout).toMatch(/one shared disk[^]*disk_mode=vda:shared[^]*Continue\?[^]*was not confirmed/);
    expect(exit_code).toBe(1);
    expect(await succeed(lab, 'n1', 'virsh -q undefine vm2 >&2 && ls -A /etc/kemari')).toBe('');
  },
);

test('adopt continues after an interruption at each step', SLOW, async () => {
  const steps = (await interruptAtEachStep('n1', 'kemari adopt vm1 --yes')).join('\n');
  expect(steps).toMatch(
    /save[^]*import[^]*keygen[^]*copy[^]*qemu-img[^]*shutdown[^]*undefine[^]*create[^]*wait/,
  );
  expect(await guest.protected()).toBe('n1');
  await checkDisk('under-kemari');
  expect(await guest.coldBoots()).toBe(1);
});

test(
  'release refuses a node without the newest state, and a definition with another disk',
  SLOW,
  async () => {
    await succeed(lab, 'n1', 'virsh vol-create-as images old.img 1M');
    await succeed(lab, 'n1', `sed s/vm1.img/old.img/ ${XML_FILE} >/srv/old.xml`);
    const stale = await shell(lab, 'n1', 'kemari release vm1 --yes --definition /srv/old.xml');
    expectRefusal(stale, 'does not have the disk vda that Kemari uses');
    await succeed(lab, 'n1', 'pcs resource ban vm1-clone n2 --wait && pcs resource disable vm1-clone --wait');
    expectRefusal(await shell(lab, 'n2', 'kemari release vm1 --yes'), 'n1 has the newest state of vm1');
    await succeed(lab, 'n1', 'pcs resource clear vm1-clone && pcs resource enable vm1-clone');
    expect(await guest.protected()).toBe('n1');
    await checkDisk('before-release');
  },
);

test('release checks the networks, pools and secrets before it moves the guest', SLOW, async () => {
  const refused = await shell(lab, 'n2', 'kemari release vm1 --yes');
  expectRefusal(refused, /the active network lan.*virsh net-start lan/);
  expectRefusal(refused, /the volume vm1.img of the pool images.*virsh pool-refresh images/);
  await succeed(lab, 'n2', `${DEFINE_NETWORK} && virsh net-start lan && virsh pool-refresh images`);

  const secret = (reference: string) =>
    `<encryption format='luks'><secret type='passphrase' ${reference}/></encryption>`;
  const spare = (dev: string, reference: string) =>
    `<disk type='file'><source file='/srv/${dev}'/><target dev='${dev}'/><readonly/>${secret(reference)}</disk>`;
  const devices = [
    spare('vdb', `uuid='${OTHER_UUID}'`),
    spare('vdc', "usage='/srv/vdc'"),
    "<interface type='bridge'><source bridge='br9'/><filterref filter='site'/></interface>",
  ];
  await succeed(lab, 'n2', `sed "s#</devices>#${devices.join('')}&#" ${XML_FILE} >/srv/more.xml`);
  await succeed(lab, 'n2', 'touch /srv/vdb /srv/vdc');
  const release = 'kemari release vm1 --definition /srv/more.xml';
  expectRefusal(
    await shell(lab, 'n2', `${release} --yes`),
    new RegExp(`bridge br9[^]*filter site[^]*secret ${OTHER_UUID}[^]*secret /srv/vdc`),
  );
  const usage = "<usage type='volume'><volume>/srv/vdc</volume></usage>";
  await succeed(
    lab,
    'n2',
    `virsh secret-define <(echo "<secret><uuid>${OTHER_UUID}</uuid>${usage}</secret>")`,
  );
  await succeed(
    lab,
    'n2',
    `virsh nwfilter-define <(echo "<filter name='site'/>") && ip link add br9 type bridge`,
  );
  await succeed(lab, 'n2', `${release} --dry-run`);
  expect(await succeed(lab, 'n2', 'pcs constraint --full')).not.toContain('cli-ban');
  expect(await guest.protected()).toBe('n1');
});

test('release continues after an interruption at each step, on the other node', SLOW, async () => {
  const steps = (await interruptAtEachStep('n2', 'kemari release vm1 --yes')).join('\n');
  expect(steps).toMatch(
    /ban[^]*disable[^]*export-tpm[^]*delete[^]*define[^]*autostart[^]* start[^]*n1: rm[^]*n2: rm/,
  );
  await expectUnderLibvirt('n2');
  await checkDisk('released');
  expect(await virsh(lab.node('n2'), 'list', '--autostart', '--name')).toBe('vm1');
  for (const node of lab.nodes)
    await succeed(
      lab,
      node,
      `test -s ${LOCAL_DISK} -a ! -e /var/lib/kemari/vm1 -a ! -e /etc/kemari/libvirt/vm1.xml`,
    );
  expect(await succeed(lab, 'n2', 'kemari release vm1 --yes')).toContain('libvirt already has vm1');
  expectRefusal(await shell(lab, 'n1', 'kemari release vm1 --yes'), 'libvirt has the domain vm1 on n2');
});

test('a VirtualDomain guest that does not shut down stays with Pacemaker', SLOW, async () => {
  await replaceDomain(xmlOf(SHARED_DISK, ' acpi=off'), SHARED_DISK);
  const create = `pcs resource create web VirtualDomain config=${XML_FILE} hypervisor=qemu:///system force_stop=1`;
  await succeed(lab, 'n1', `${create} --disabled && pcs constraint location web prefers n1=100`);
  await succeed(lab, 'n1', 'pcs resource enable web --wait');
  await checkDisk('without-acpi');
  expectRefusal(await shell(lab, 'n1', 'kemari adopt vm1 --yes'), 'run kemari adopt web');
  const id = await virsh(lab.node('n1'), 'domid', 'vm1');
  const failed = await shell(lab, 'n1', 'kemari adopt web --yes --timeout 3');
  expectRefusal(failed, /did not shut down within 3 s.*libvirt has web again/);
  expect(await virsh(lab.node('n1'), 'domid', 'vm1')).toBe(id);
  expect(await succeed(lab, 'n1', 'pcs resource config web')).not.toMatch(
    /is-managed=false|enabled=(?:false|0)/,
  );
});

test('adopt replaces a VirtualDomain resource, despite an interruption at each step', SLOW, async () => {
  await lab.node('n1').run(['tee', XML_FILE], { input: xmlOf(SHARED_DISK) });
  await succeed(lab, 'n1', 'pcs resource restart web');
  await checkDisk('under-virtual-domain');
  // The failed adoption has left the XML of the guest without ACPI.
  expectRefusal(await shell(lab, 'n1', 'kemari adopt web --yes'), 'web.xml exists with other contents');
  for (const node of lab.nodes) await succeed(lab, node, 'rm /etc/kemari/web.xml');
  const steps = (await interruptAtEachStep('n1', 'kemari adopt web --yes')).join('\n');
  expect(steps).toMatch(
    /unmanage[^]*define[^]*shutdown[^]*delete[^]*--wait[^]*undefine[^]*create web ocf:kemari:vm promotable/,
  );
  const replacement = 'pcs constraint location web-clone prefers n1=50000';
  expect(await succeed(lab, 'n1', 'kemari adopt web --yes')).toContain(replacement);
  await succeed(lab, 'n1', `${replacement} && kemari status web --check`);
  await checkDisk('adopted-from-virtual-domain');
  expect(await succeed(lab, 'n1', 'kemari release web --yes')).toContain(
    'pcs resource create web ocf:heartbeat:VirtualDomain',
  );
  await expectUnderLibvirt('n1');
  await checkDisk('released-again');
});

test('libvirt runs the guest again if Kemari cannot boot it', SLOW, async () => {
  // This QEMU answers queries and probes, but runs a guest only for libvirt, which passes it a master key.
  const wrapper =
    '#!/bin/sh\ncase $* in *masterKey0* | *-trial*) ;; *-kernel*) echo broken >&2; exit 1 ;; esac\nexec /usr/bin/qemu-system-x86_64 "$@"\n';
  for (const node of lab.nodes)
    await lab.node(node).run(['sh', '-c', `cat >${EMULATOR}; chmod 755 ${EMULATOR}`], { input: wrapper });
  await replaceDomain(
    xmlOf(LOCAL_DISK).replace('<devices>', `<devices><emulator>${EMULATOR}</emulator>`),
    LOCAL_DISK,
  );
  await succeed(lab, 'n1', `virsh define ${XML_FILE} && virsh start vm1`);
  await checkDisk('before-failed-boot');
  const failed = await shell(lab, 'n1', 'kemari adopt vm1 --yes --timeout 60');
  expectRefusal(failed, /Kemari failed to boot the guest.*libvirt has vm1 again/);
  await expectUnderLibvirt('n1');
  await checkDisk('after-failed-boot');
});

test('libvirt runs the guest again if the other node fails during the shutdown', SLOW, async () => {
  await lab.node('n1').run(['tee', '/srv/rsh'], { input: HOLDING_SHELL });
  const adoption = shell(lab, 'n1', "kemari adopt vm1 --yes --rsh 'sh /srv/rsh'");
  await waitFor(
    'the survey after the shutdown',
    async () => (await lab.exec('n1', ['test', '-e', '/srv/held'])).exit_code === 0,
    { timeout_ms: 120_000 },
  );
  await lab.power.crash('n2');
  await lab.node('n1').run(['touch', '/srv/go']);
  expectRefusal(await adoption, /failed to check n2.*libvirt has vm1 again/s);
  expect(await succeed(lab, 'n1', 'cibadmin --query --scope resources')).not.toContain('kemari');
  await checkDisk('after-failed-peer');
});
