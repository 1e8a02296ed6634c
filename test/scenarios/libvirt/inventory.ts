// What the guest sees of its hardware and firmware. It must be the same under libvirt and under Kemari.
import type { Lab } from '../../lab/lab.js';
import { ssh } from './ssh.js';

const SECURE_BOOT = '/sys/firmware/efi/efivars/SecureBoot-8be4df61-93ca-11d2-aa0d-00e098032b8c';

/** Sends TPM2_ReadPublic for the endorsement key that libvirt creates, and prints the response. The key is unique to a TPM. */
const READ_ENDORSEMENT_KEY = String.raw`exec 3<>/dev/tpmrm0; printf '\x80\x01\x00\x00\x00\x0e\x00\x00\x01\x73\x81\x01\x00\x01' >&3; dd bs=4096 count=1 status=none <&3 | basenc --base16 --wrap=0; echo`;

/** Shell commands that print one line per item. */
const QUERIES = {
  interfaces: 'cd /sys/class/net && grep -H . */address',
  disks: "find /dev/disk -type l -not -path '*/by-diskseq/*' -printf '%P %l\\n' | sort",
  system_uuid: 'cat /sys/class/dmi/id/product_uuid',
  boot_entries: "[ ! -d /sys/firmware/efi ] || efibootmgr --verbose | grep -E '^Boot([0-9A-F]{4}|Order)'",
  secure_boot: `[ ! -d /sys/firmware/efi ] || od --address-radix=n --skip-bytes=4 --format=u1 ${SECURE_BOOT}`,
  endorsement_key: `[ ! -e /dev/tpmrm0 ] || { ${READ_ENDORSEMENT_KEY}; }`,
};

export type Inventory = Readonly<Record<keyof typeof QUERIES, readonly string[]>>;

export async function readInventory(lab: Lab): Promise<Inventory> {
  // A login is slow under TCG, so one script runs all queries. Each output line starts with its query's name.
  const script = Object.entries(QUERIES).map(([name, query]) => `(${query}) | sed 's/^/${name} /'`);
  const lines = (await ssh(lab, ['set -e -o pipefail', ...script].join('\n'))).split('\n');
  const items = (name: keyof Inventory) =>
    lines.filter((line) => line.startsWith(`${name} `)).map((line) => line.slice(name.length).trim());
  return {
    interfaces: items('interfaces'),
    disks: items('disks'),
    system_uuid: items('system_uuid'),
    boot_entries: items('boot_entries'),
    secure_boot: items('secure_boot'),
    endorsement_key: items('endorsement_key'),
  };
}

/** Creates a UEFI boot entry for the installed system and puts it first in the boot order. */
export async function createBootEntry(lab: Lab, label: string): Promise<void> {
  await ssh(
    lab,
    `efibootmgr --create --disk /dev/vda --part 1 --loader /EFI/debian/shimx64.efi --label ${label}`,
  );
}
