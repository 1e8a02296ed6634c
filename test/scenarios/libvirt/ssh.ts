// SSH access from the test cluster's client to the guest that test/guests/libvirt builds.
import { join } from 'node:path';
import type { Lab } from '../../lab/lab.js';
import { GUEST_ADDRESS } from '../../lab/networks.js';
import { PROJECT } from '../../lab/project.js';
import { waitFor } from '../../lab/wait-for.js';

/** Limit for a boot or a shutdown under TCG on a busy machine. */
export const BOOT_TIMEOUT_MS = 480_000;

const KEYS = join(PROJECT, 'cache/guest-libvirt');
const OPTIONS = [
  `IdentityFile="${KEYS}/id_ed25519"`,
  `UserKnownHostsFile="${KEYS}/known_hosts"`,
  'BatchMode=yes',
  'ConnectTimeout=30',
  // The default post-quantum key exchange is slow under TCG.
  'KexAlgorithms=curve25519-sha256',
];

/** The client command that runs a shell script in the guest. */
export function sshCommand(script: string): string[] {
  return [
    'ssh',
    '-F',
    'none',
    ...OPTIONS.flatMap((option) => ['-o', option]),
    `root@${GUEST_ADDRESS}`,
    script,
  ];
}

/** Runs a shell script in the guest and returns its output. Throws if the script fails. */
export function ssh(lab: Lab, script: string): Promise<string> {
  return lab.client.run(sshCommand(script));
}

export function readBootId(lab: Lab): Promise<string> {
  return ssh(lab, 'cat /proc/sys/kernel/random/boot_id');
}

/** Waits until the guest has completed a boot other than `previous_boot_id`. Throws if a systemd unit failed. */
export async function waitForBoot(lab: Lab, previous_boot_id?: string): Promise<void> {
  await waitFor(
    'the guest to boot and accept SSH',
    async () => (await readBootId(lab)) !== previous_boot_id,
    {
      timeout_ms: BOOT_TIMEOUT_MS,
      interval_ms: 2000,
    },
  );
  await ssh(lab, 'systemctl is-system-running --wait || { systemctl --failed; exit 1; }');
}

/** Reboots the guest from inside and waits for the new boot. */
export async function reboot(lab: Lab): Promise<void> {
  const boot_id = await readBootId(lab);
  // The shutdown can close the connection before ssh receives the exit status.
  await lab.client.exec(sshCommand('systemctl reboot'));
  await waitForBoot(lab, boot_id);
}
