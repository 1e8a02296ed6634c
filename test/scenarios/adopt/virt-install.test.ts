// A Debian guest with UEFI and a TPM goes to Kemari and back, once on a shared disk and once on local disks. It changes its
// disk, its UEFI variables and its TPM under every owner, and libvirt gets it back on the other node.
import { beforeAll, describe, expect, test } from 'vitest';
import type { Lab } from '../../lab/lab.js';
import { createBootEntry, readInventory } from '../libvirt/inventory.js';
import { readBootId, ssh, waitForBoot } from '../libvirt/ssh.js';
import { DISK, NVRAM, virtInstallCommand } from '../libvirt/virt-install.js';
import { expectRefusal } from '../operations/disk-commands.js';
import type { ProtectedGuest } from '../protected-guest.js';
import { owners, shell, startHosts, succeed, useConsecutiveSteps } from './hosts.js';

const LOCAL_DISK = '/var/lib/libvirt/images/vm1.qcow2';
const SLOW = { timeout: 1_200_000 };

/** A shell command that sends a TPM command, and prints the response in hexadecimal. */
const tpmCommand = (hex: string) =>
  `exec 3<>/dev/tpmrm0; basenc -d --base16 <<<${hex.replaceAll(' ', '')} >&3; dd bs=4096 count=1 status=none <&3 | basenc --base16 --wrap=0; echo`;
const nvIndex = (number: number) => `0150000${number}`;
/** TPM2_NV_DefineSpace, with the owner's empty password. */
const defineIndex = (number: number) =>
  tpmCommand(
    `8002 0000002D 0000012A 40000001 00000009 40000009 0000 00 0000 0000 000E ${nvIndex(number)} 000B 00020002 0000 0008`,
  );
/** TPM2_GetCapability for the handles of the NV indexes. */
const LIST_INDEXES = tpmCommand(`8001 00000016 0000017A 00000001 ${nvIndex(0)} 00000010`);

describe.each([
  { mode: 'shared', disk: DISK, first: 'n1', second: 'n2' },
  { mode: 'replicated', disk: LOCAL_DISK, first: 'n2', second: 'n1' },
])('a virt-install guest with a $mode disk', SLOW, ({ mode, disk, first, second }) => {
  let guest: ProtectedGuest;
  let lab: Lab;
  let marks = 0;
  let boot_id: string | undefined;

  /** Waits for a new boot, and checks that the guest has all earlier marks. Then adds a mark. */
  async function checkAndMark(): Promise<void> {
    await waitForBoot(lab, boot_id);
    boot_id = await readBootId(lab);
    const seen = await ssh(lab, `ls /root; efibootmgr; ${LIST_INDEXES}`);
    for (let number = 0; number < marks; number++)
      for (const mark of [`file-${number}`, `entry-${number}`, nvIndex(number)]) expect(seen).toContain(mark);
    await createBootEntry(lab, `entry-${marks}`);
    expect(await ssh(lab, `touch /root/file-${marks}; ${defineIndex(marks)}`)).toMatch(/^8002.{8}0{8}/);
    marks += 1;
  }

  beforeAll(async () => {
    guest = await startHosts();
    lab = guest.lab;
  });
  useConsecutiveSteps(() => lab);

  test('is adopted with its data', async () => {
    await lab.node(first).run(['install', '-D', '/run/project/cache/guest-libvirt/disk.qcow2', disk]);
    await lab.node(first).run(virtInstallCommand('UEFI', disk));
    await checkAndMark();
    const output = await succeed(lab, first, 'kemari adopt vm1 --yes');
    expect(output).toContain(`vda is ${mode}`);
    expect(output).toContain('Expected gap of vm1');
    expect(await guest.protected()).toBe(first);
    expect(await owners(lab)).toEqual(['kemari']);
    await checkAndMark();
  });

  test('is released on the other node with its data', async () => {
    const inventory = await readInventory(lab);
    // The tutorial gives Kemari's own domain XML to libvirt.
    const definition = mode === 'shared' ? '' : ' --definition /etc/kemari/vm1.xml';
    const output = await succeed(lab, second, `kemari release vm1 --yes --json${definition}`);
    const { outdated, ...rest } = JSON.parse(output) as { outdated: unknown[] };
    expect(rest).toMatchObject({ changes: [], forced_off: false });
    const paths: unknown[] = [
      ...(mode === 'shared' ? [] : [disk]),
      NVRAM,
      expect.stringContaining('/swtpm/'),
    ];
    expect(outdated).toEqual(paths.map((path) => ({ node: first, path })));
    await succeed(lab, first, `test -s ${disk}`);
    expect(await owners(lab)).toEqual([second]);
    expectRefusal(await shell(lab, second, 'kemari adopt vm1 --dry-run'), `${NVRAM} has data on ${first}`);
    await waitForBoot(lab, boot_id);
    expect(await readInventory(lab)).toEqual(inventory);
    await checkAndMark();
  });
});
