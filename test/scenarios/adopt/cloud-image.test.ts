// A cloud image goes to Kemari and back: an overlay with a seed ISO, on a NAT network. The small guest stands in for its system.
import { beforeAll, describe, expect, test } from 'vitest';
import type { Lab } from '../../lab/lab.js';
import { GUEST_ADDRESS, SUBNETS } from '../../lab/networks.js';
import { waitFor } from '../../lab/wait-for.js';
import { expectRefusal } from '../operations/disk-commands.js';
import type { ProtectedGuest } from '../protected-guest.js';
import {
  inGuest,
  owners,
  shell,
  smallDomain,
  startHosts,
  succeed,
  useConsecutiveSteps,
  writeOn,
} from './hosts.js';

const IMAGES = '/var/lib/libvirt/images';
const BASE = `${IMAGES}/cloud.img`;
const OVERLAY = `${IMAGES}/vm1.qcow2`;
const SEED = `${IMAGES}/seed.iso`;
const DATA = '/srv/data.img';
const CONFIG = '/etc/kemari/vm1.xml';
const SAVED = '/etc/kemari/libvirt/vm1.xml';
/** The nodes have no address on br0, so the guest can keep its address on this network. */
const NETWORK = `<network><name>default</name><forward mode='nat'/><bridge name='virbr0' stp='off'/>
  <ip address='${SUBNETS.lan}.1' netmask='255.255.255.0'/></network>`;
const DEVICES = `
  <disk type='file'><driver type='raw'/><source file='${DATA}'/><target dev='vdb'/></disk>
  <disk type='file' device='cdrom'><driver type='raw'/><source file='${SEED}'/><target dev='hdc'/></disk>`;
const READ_DISKS =
  'busybox head -n 1 /dev/vda; busybox dd if=/dev/vda bs=1M skip=10 count=1 2>/dev/null | busybox head -n 1';
const readSeed = 'busybox dd if=/dev/sr0 bs=1 skip=32808 count=6 2>/dev/null';

/** The script of "Without root logins" in docs/reference/commands.md. */
const SUDO_SHELL = '#!/bin/bash\ncommand=${*:2}\nexec ssh "admin@$1" sudo -n sh -c "${command@Q}"\n';
const ADD_ADMIN = `useradd --create-home --home-dir /var/admin --shell /bin/bash --password '*' admin
install -D -o admin -m 600 /srv/id_ed25519.pub /var/admin/.ssh/authorized_keys
echo 'admin ALL=(root) NOPASSWD: ALL' >/etc/sudoers.d/admin`;

/** Runs a command as a shell's job, and signals the job after each line of output that matches a pattern. */
const SIGNAL_AT = String.raw`set -m
signal=$1 pattern=$2; shift 2
rm -f /tmp/output; mkfifo /tmp/output
"$@" >/tmp/output &
while IFS= read -r line; do
  echo "$line"
  [[ ! $line =~ $pattern ]] || { sleep 0.1; kill -$signal -- -$!; }
done </tmp/output
wait $!`;

let guest: ProtectedGuest;
let lab: Lab;

/** Only n1 reaches its NAT network. Returns the first line of the output. */
function behindNat(command: string): Promise<string> {
  const script =
    'set -e; exec 3<>"/dev/tcp/$0/7001"; echo "$1" >&3; read -r -t 60 -u 3 answer; echo "$answer"';
  const ask = () => lab.node('n1').run(['bash', '-c', script, GUEST_ADDRESS, `echo $(${command})`]);
  return waitFor('the guest on the NAT network', ask, { timeout_ms: 120_000 });
}

const write = (text: string) => `echo ${text} | busybox dd of=/dev/vda conv=sync,fsync 2>/dev/null`;

function createBase(text: string): string {
  return `mkdir -p ${IMAGES} && yes ${text} | head -c 16M >/tmp/raw && qemu-img convert -c -O qcow2 /tmp/raw ${BASE}`;
}

beforeAll(async () => {
  guest = await startHosts();
  lab = guest.lab;
  await writeOn(lab, 'n1', '/srv/signal-at', SIGNAL_AT);
});
useConsecutiveSteps(() => lab);

describe('a cloud image', { timeout: 600_000 }, () => {
  let checksum: string;

  test('runs under libvirt, and the other node has another base under the same name', async () => {
    await succeed(
      lab,
      'n1',
      `${createBase('base')} && qemu-img create -q -f qcow2 -b ${BASE} -F qcow2 ${OVERLAY}`,
    );
    await succeed(
      lab,
      'n1',
      `echo '#cloud-config' >/tmp/user-data && xorrisofs -quiet -V cidata -o ${SEED} /tmp/user-data`,
    );
    await succeed(lab, 'n1', `truncate -s 1M ${DATA} /srv/hot.img`);
    checksum = await succeed(lab, 'n2', `${createBase('another')} && sha256sum ${BASE}`);
    const xml = smallDomain({ source: OVERLAY, format: 'qcow2' }, DEVICES)
      .replace('</cmdline>', ' kemari.modules=ata_piix,sr_mod</cmdline>')
      .replace("<interface type='bridge'", "<interface type='network'")
      .replace("bridge='br0'", "network='default'");
    await writeOn(lab, 'n1', '/srv/vm1.xml', xml);
    await writeOn(lab, 'n1', '/srv/network.xml', NETWORK);
    await succeed(
      lab,
      'n1',
      'virsh net-create /srv/network.xml && virsh define /srv/vm1.xml && virsh start vm1',
    );
    expect(await behindNat(`${write('under-libvirt')}; ${READ_DISKS}`)).toBe('under-libvirt base');
  });

  test('is not adopted while its seed is missing', async () => {
    await succeed(lab, 'n1', `mv ${SEED} ${SEED}.old`);
    const refused = await shell(lab, 'n1', 'kemari adopt vm1 --bridge br0 --dry-run');
    await succeed(lab, 'n1', `mv ${SEED}.old ${SEED}`);
    expectRefusal(refused, `libvirt's definition needs ${SEED}`);
  });

  test('gets a plan that names the hot-plugged disk, the hook and the loss of huge pages', async () => {
    await writeOn(lab, 'n1', '/etc/libvirt/hooks/qemu', '#!/bin/sh\n', '755');
    expect(await succeed(lab, 'n1', 'kemari adopt vm1 --bridge br0 --dry-run')).not.toContain(
      'only the running guest',
    );
    await succeed(lab, 'n1', 'virsh attach-disk vm1 /srv/hot.img vdc');
    const plan = await succeed(lab, 'n1', 'kemari adopt vm1 --bridge br0 --dry-run');
    expect.soft(plan).toContain('only the running guest has disk vdc (/srv/hot.img)');
    expect.soft(plan).toContain("does not run libvirt's hook /etc/libvirt/hooks/qemu");
    expect.soft(plan).toContain("the guest loses the host's huge pages");
    expect(plan).not.toContain(`copy of ${BASE}`);
  });

  test('is adopted through sudo and with umask 077, although the terminal hangs up during each step', async () => {
    await lab.node('n2').run(['bash', '-ec', ADD_ADMIN]);
    await writeOn(lab, 'n1', '/usr/local/bin/ssh-sudo', SUDO_SHELL, '755');
    const adopt = 'kemari adopt vm1 --bridge br0 --yes --rsh /usr/local/bin/ssh-sudo';
    expect(
      await succeed(lab, 'n1', `umask 077; bash /srv/signal-at HUP '^Running|^vm1: [ws]' ${adopt}`),
    ).toContain('vm1: protected');
    expect(await guest.protected()).toBe('n1');
    expect(await owners(lab)).toEqual(['kemari']);
    for (const node of lab.nodes)
      expect(await succeed(lab, node, `stat -c %a /etc/kemari/{libvirt,sync.key} ${SAVED}`)).toBe(
        '755\n600\n600',
      );
    expect(await inGuest(lab, READ_DISKS)).toBe('under-libvirt\nbase');
    expect(await inGuest(lab, `${write('under-kemari')}; ${readSeed}`)).toBe('cidata');
    expect(await succeed(lab, 'n2', `sha256sum ${BASE}`)).toBe(checksum);
  });

  test('is not released with a seed that is gone, or with a disk that it has given up', async () => {
    await succeed(lab, 'n1', `kemari media vm1 hdc --eject && rm ${SEED}`);
    const release = 'kemari release vm1 --dry-run';
    expect
      .soft((await shell(lab, 'n1', release)).stderr)
      .toContain(`${SAVED} needs ${SEED}, which this node lacks`);
    await succeed(lab, 'n1', `sed -i '\\#${SEED}#d' ${SAVED}`);

    const edit = (file: string) =>
      `python3 -c 'import sys, xml.etree.ElementTree as x; t = x.parse(sys.argv[1]); d = t.find("devices"); d.remove(d.find("disk/target[@dev=\\"vdb\\"]/..")); print(x.tostring(t.getroot(), "unicode"))' ${file}`;
    await succeed(lab, 'n1', `cp ${CONFIG} /tmp/config.xml && ${edit('/tmp/config.xml')} >${CONFIG}`);
    expectRefusal(
      await shell(lab, 'n1', release),
      `has the writable disk vdb, ${DATA} (raw), which Kemari no longer uses`,
    );
    await succeed(lab, 'n1', `cp /tmp/config.xml ${CONFIG}`);
    expect(await guest.protected()).toBe('n1');
  });

  test('gets a plan that names the network and a later edit', async () => {
    await succeed(lab, 'n1', `sed -i 's/>262144</>393216</' ${CONFIG}`);
    const plan = await succeed(lab, 'n1', 'kemari release vm1 --dry-run');
    expect(plan).toContain("source changes from bridge='br0' to bridge='virbr0'");
    expect(plan).toContain("memory changes from unit='KiB' 393216 to unit='KiB' 262144");
    expect(plan).toContain(`add --definition ${CONFIG}`);
    expect(plan).not.toContain('disk ');
  });

  test('returns to its NAT network, after an interruption that leaves it off', async () => {
    const interrupted = await shell(
      lab,
      'n1',
      "bash /srv/signal-at INT '^Running.*delete' kemari release vm1 --yes",
    );
    const advice = 'interrupted by SIGINT. The guest is off. To continue, run: kemari release vm1 --yes';
    expectRefusal(interrupted, advice);
    const output = await succeed(lab, 'n1', "bash /srv/signal-at HUP '^Running' kemari release vm1 --yes");
    expect(output).toContain('The guest is off, and boots at the end');
    expect(output).not.toContain('forced');
    expect(await owners(lab)).toEqual(['n1']);
    expect(await behindNat(READ_DISKS)).toBe('under-kemari base');
    expect(await succeed(lab, 'n2', `sha256sum ${BASE}`)).toBe(checksum);
    await succeed(lab, 'n2', `qemu-img convert ${OVERLAY} /tmp/raw && tail -c +8M /tmp/raw | grep -qx base`);
  });
});
