// Runs and verifies the database workload during a fault.
import { execa } from 'execa';
import { ask } from '../lab/kemari/guest-shell.js';
import type { Lab } from '../lab/lab.js';
import { BACKEND_NAMES, WriteVerifier } from '../lab/traffic/write-verifier.js';
import { waitFor } from '../lab/wait-for.js';
import { DATABASES, type DiskMode, type ProtectedGuest } from '../scenarios/protected-guest.js';
import { injectFault, type Outcome, type FaultTiming } from './inject.js';
import type { Fault } from './fault.js';

const SHELL_PORT = 7022;

const WAIT = { timeout_ms: 120_000 };

export const openVerifiers = (lab: Lab): Promise<readonly WriteVerifier[]> =>
  Promise.all(BACKEND_NAMES.map((name) => WriteVerifier.open(lab, name)));

/** Throws if ext4 in the guest has recorded an error. */
export async function assertNoFileSystemErrors(lab: Lab): Promise<void> {
  const errors = await ask(lab, SHELL_PORT, 'cat /sys/fs/ext4/vda/errors_count');
  if (errors !== '0') throw new Error(`the guest's file system has ${errors} errors`);
}

/** Waits until the image is identical on all nodes. The guest must have stopped writing. */
export async function waitForEqualCopies(lab: Lab, image: string): Promise<void> {
  const sums = () => Promise.all(lab.nodes.map((name) => lab.node(name).run(['sha256sum', image])));
  await waitFor('equal copies', async () => new Set(await sums()).size === 1, WAIT);
}

/** Checks that the idle guest's disk is identical on both hosts, then shuts it down and runs fsck. */
export async function shutDownAndCheckDisk(guest: ProtectedGuest, disk_mode: DiskMode): Promise<void> {
  const { lab, resource } = guest;
  const image = DATABASES[disk_mode];
  const node = await guest.primary();
  await ask(lab, SHELL_PORT, 'sync; echo done');
  await waitForEqualCopies(lab, image);
  await lab.node(node).run(['pcs', 'resource', 'disable', `${resource}-clone`]);
  await lab.settled(WAIT.timeout_ms);
  // Stopping the resource switches the guest over, so the other node has its last writes.
  await execa('/sbin/e2fsck', ['-fn', lab.onDisk(guest.other(node), image)]);
}

/**
 * Injects a fault under the database workload. Also throws if an acknowledged write is missing or an unrequested one
 * exists.
 */
export async function injectFaultWithWrites(
  guest: ProtectedGuest,
  fault: Fault,
  timing: FaultTiming,
): Promise<Outcome> {
  const { lab } = guest;
  const verifiers = await openVerifiers(lab);
  const result = await injectFault(guest, fault, timing);
  for (const verifier of verifiers) {
    if (fault.mayReboot) await verifier.closeAfterOutage();
    else {
      await verifier.waitForEntries(5);
      await verifier.close();
    }
  }
  await assertNoFileSystemErrors(lab);
  return result;
}
