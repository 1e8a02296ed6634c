// What adopt and release must find before they stop a guest, and the advice that they give. Each test has its own VM.
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { Lab } from '../../lab/lab.js';
import { virsh } from '../../lab/libvirt.js';
import { expectRefusal } from '../operations/disk-commands.js';
import { inGuest, shell, smallDomain, startHosts, succeed, writeOn } from './hosts.js';

const IMAGES = '/var/lib/libvirt/images';
const DISK = `${IMAGES}/vm1.img`;
const XML_FILE = '/srv/vm1.xml';
const EMULATOR = '/usr/local/bin/qemu-system-x86_64';
const CREATE_DISK = `echo initial >${DISK} && truncate -s 16M ${DISK}`;
const DRY_RUN = 'kemari adopt vm1 --dry-run';
const RAW = smallDomain({ source: DISK });

let lab: Lab;

async function define(xml: string): Promise<void> {
  await writeOn(lab, 'n1', XML_FILE, xml);
  await succeed(lab, 'n1', `virsh define ${XML_FILE}`);
}

/** The command that ends a refusal. */
async function remedyOf(command: string, pattern: RegExp): Promise<string> {
  const refused = await shell(lab, 'n1', command);
  expectRefusal(refused, pattern);
  return pattern.exec(refused.stderr)?.[1] ?? '';
}

beforeAll(async () => {
  ({ lab } = await startHosts());
  for (const node of lab.nodes) await succeed(lab, node, `mkdir -p ${IMAGES}`);
});
afterEach(async () => {
  const remove = `for id in $(virsh -q list --all --uuid); do virsh -q destroy $id; virsh -q undefine --tpm $id; done 2>/dev/null; rm -f ${IMAGES}/*`;
  for (const node of lab.nodes) await succeed(lab, node, remove);
}, 120_000);
afterAll(() => lab.down());

describe('adopt', { timeout: 600_000 }, () => {
  test('asks the scheduler whether it would run the resource', async () => {
    await succeed(lab, 'n1', CREATE_DISK);
    await define(RAW);
    onTestFinished(async () => {
      await succeed(
        lab,
        'n1',
        'pcs property set symmetric-cluster= && cibadmin --delete-all --force --xpath "//rsc_location[@rsc-pattern]"',
      );
    });
    await succeed(lab, 'n1', 'pcs constraint location regexp%^fence prefers n1=0 n2=0');
    await succeed(lab, 'n1', 'pcs property set symmetric-cluster=false && crm_resource --wait');
    await succeed(
      lab,
      'n1',
      await remedyOf(DRY_RUN, /Pacemaker would not run the guest on n1.*first run: (.*)/),
    );
    expect(await succeed(lab, 'n1', DRY_RUN)).toContain('The guest is off. It boots under Kemari');
    await succeed(
      lab,
      'n1',
      'pcs constraint location regexp%vm rule role=Promoted score=-INFINITY defined \\#uname',
    );
    expectRefusal(await shell(lab, 'n1', DRY_RUN), 'Pacemaker would not run the guest on n1');
  });

  test('counts the data of a compressed base in the size of a replica', async () => {
    const base = `yes | head -c 32M >/tmp/data && qemu-img convert -c -O qcow2 /tmp/data ${IMAGES}/base`;
    await succeed(lab, 'n1', `${base} && qemu-img create -q -f qcow2 -b ${IMAGES}/base -F qcow2 ${DISK}`);
    await define(smallDomain({ source: DISK, format: 'qcow2' }));
    await succeed(lab, 'n2', `mount -t tmpfs -o size=24M tmpfs ${IMAGES}`);
    onTestFinished(async () => {
      await succeed(lab, 'n2', `umount ${IMAGES}`);
    });
    expectRefusal(await shell(lab, 'n1', `${DRY_RUN} --disk-mode replicated`), `${DISK} does not fit on n2`);
    await succeed(lab, 'n2', `mount -o remount,size=48M ${IMAGES}`);
    await succeed(lab, 'n1', `${DRY_RUN} --disk-mode replicated`);
  });

  test('asks the engine whether it can use each disk', async () => {
    const seed = `<disk type='file'><driver type='raw'/><source file='${IMAGES}/seed'/><target dev='vdb'/><readonly/></disk>`;
    await succeed(lab, 'n1', `${CREATE_DISK} && truncate -s 374785 ${IMAGES}/seed`);
    await define(smallDomain({ source: DISK }, seed));
    await succeed(lab, 'n1', await remedyOf(DRY_RUN, /n1: .*seed must be extended.*: (truncate .*)/));
    await succeed(lab, 'n1', DRY_RUN);
  });

  test('refuses two local files as one shared disk', async () => {
    for (const node of lab.nodes) await succeed(lab, node, CREATE_DISK);
    await define(RAW);
    expectRefusal(await shell(lab, 'n1', `${DRY_RUN} --disk-mode shared`), `${DISK} is another disk on n2`);
  });

  test('asks the engine whether the guest can move between two CPU models with equal flags', async () => {
    for (const [node, model] of [
      ['n1', '6426Y'],
      ['n2', '6444Y'],
    ] as const) {
      const wrapper = `#!/bin/sh\nexec /usr/bin/qemu-system-x86_64 -global 'max-x86_64-cpu.model-id=Xeon ${model}' "$@"\n`;
      await writeOn(lab, node, EMULATOR, wrapper, '755');
    }
    await succeed(lab, 'n1', CREATE_DISK);
    const withCpu = (mode: string) =>
      RAW.replace('<devices>', `<cpu mode='${mode}'/><devices><emulator>${EMULATOR}</emulator>`);
    await define(withCpu('host-passthrough'));
    expectRefusal(
      await shell(lab, 'n1', DRY_RUN),
      /n2 could not hold the replica.*Xeon 6444Y.*mode='host-model'/,
    );
    await define(withCpu('host-model'));
    expect(await succeed(lab, 'n1', DRY_RUN)).toContain('nested virtualization is disabled');
  });
});

describe('release', { timeout: 600_000 }, () => {
  test('accepts the name that adopt has accepted, and says that a guest is off', async () => {
    const name = "'101 Web.example.org'";
    await succeed(lab, 'n1', CREATE_DISK);
    await define(RAW.replace('<name>vm1', '<name>101 Web.example.org'));
    await succeed(lab, 'n1', `kemari adopt ${name} --yes`);
    onTestFinished(async () => {
      await shell(lab, 'n1', 'pcs resource delete vm-101-Web.example.org; rm -f /etc/kemari/vm-101-*');
      await shell(lab, 'n2', 'rm -f /etc/kemari/vm-101-*');
    });
    await inGuest(lab, 'true');
    // Only the start of the domain finds that the host has no huge pages.
    const hugePages = 's#</memory>#&<memoryBacking><hugepages/></memoryBacking>#';
    await succeed(lab, 'n1', `sed -i '${hugePages}' /etc/kemari/libvirt/vm-101-*.xml`);
    const again = await remedyOf(
      `kemari release ${name} --yes`,
      /virsh edit.*The guest is off\. To continue, run: (.*)/,
    );
    await succeed(lab, 'n1', `EDITOR="sed -i /hugepages/d" virsh edit ${name}`);
    expect(await succeed(lab, 'n1', again)).toContain('runs under libvirt on n1');
  });

  test('reports a forced stop, and keeps VirtualDomain off the outdated copy', async () => {
    await succeed(lab, 'n1', CREATE_DISK);
    const tpm = "<tpm model='tpm-crb'><backend type='emulator'/></tpm>";
    await writeOn(lab, 'n1', XML_FILE, smallDomain({ source: DISK }, tpm));
    const create = `pcs resource create web VirtualDomain config=${XML_FILE} hypervisor=qemu:///system op stop timeout=600s`;
    const prefer = 'pcs constraint location web prefers n1';
    await succeed(lab, 'n1', `${create} --disabled && ${prefer} && pcs resource enable web --wait`);
    await inGuest(lab, 'true');
    expect
      .soft(await succeed(lab, 'n1', 'kemari adopt web --yes'))
      .toMatch(/web loses VirtualDomain's operations.*pcs resource update web op stop timeout=600s/);

    await succeed(lab, 'n1', 'pcs resource update web op stop timeout=30s --wait');
    // The guest now ignores the power button.
    const write = 'echo last | busybox dd of=/dev/vda conv=sync,fsync 2>/dev/null';
    expect(await inGuest(lab, `${write}; echo LNXPWRBN:00 >/sys/bus/acpi/drivers/button/unbind`)).toBe('');
    await succeed(lab, 'n2', 'rm -rf /var/lib/libvirt/swtpm');
    const output = await succeed(
      lab,
      'n2',
      'kemari status web --wait && umask 077 && kemari release web --yes',
    );
    expect
      .soft(output)
      .toMatch(/forces the guest off if it has not shut down after \d+ s[^]*has forced the guest off/);
    expect.soft(await succeed(lab, 'n2', 'stat -c %a /var/lib/libvirt/swtpm{,/*}')).toBe('711\n711');

    const id = await virsh(lab.node('n2'), 'domid', 'vm1');
    const commands = [...output.matchAll(/^ {2}(pcs .*|\(umask .*)$/gm)].map(([, command]) => command);
    expect.soft(commands[0]).toContain(`dumpxml --inactive --security-info vm1 >${XML_FILE}`);
    expect.soft(commands[1]).toMatch(/op stop (?:interval=0s )?timeout=600s/);
    await succeed(lab, 'n2', [...commands, prefer, 'crm_resource --wait --timeout 60s'].join(' && '));
    expect(await succeed(lab, 'n2', 'crm_resource --locate --quiet --resource web')).toBe('n2');
    expect(await virsh(lab.node('n2'), 'domid', 'vm1')).toBe(id);
    expect(await inGuest(lab, 'busybox head -n 1 /dev/vda')).toBe('last');
  });
});
