// Runs and verifies the database workload during a fault.
import { ask } from '../lab/kemari/guest-shell.js';
import type { Lab } from '../lab/lab.js';
import { CLERK_NAMES, Ledger } from '../lab/traffic/ledger.js';
import { waitFor } from '../lab/wait-for.js';
import { DATABASES, type DiskMode, type ProtectedGuest } from '../scenarios/protected-guest.js';
import { endure, type Outcome, type Pace } from './endure.js';
import type { Fault } from './fault.js';

const SHELL_PORT = 7022;

const PATIENCE = { timeout_ms: 120_000 };

export const openLedgers = (lab: Lab): Promise<readonly Ledger[]> =>
  Promise.all(CLERK_NAMES.map((name) => Ledger.open(lab, name)));

/** Throws if ext4 in the guest has recorded an error. */
export async function fileSystemIsWhole(lab: Lab): Promise<void> {
  const errors = await ask(lab, SHELL_PORT, 'cat /sys/fs/ext4/vda/errors_count');
  if (errors !== '0') throw new Error(`the guest's file system has ${errors} errors`);
}

/** Checks that the idle guest's disk is identical on both hosts, then shuts it down and runs fsck. */
export async function leavesItWhole(guest: ProtectedGuest, disk_mode: DiskMode): Promise<void> {
  const { lab, resource } = guest;
  const image = DATABASES[disk_mode];
  const node = await guest.primary();
  await ask(lab, SHELL_PORT, 'sync; echo done');
  const sums = () => Promise.all(lab.nodes.map((name) => lab.node(name).run(['sha256sum', image])));
  await waitFor('equal copies', async () => new Set(await sums()).size === 1, PATIENCE);
  await lab.node(node).run(['pcs', 'resource', 'disable', `${resource}-clone`]);
  await lab.settled(PATIENCE.timeout_ms);
  // Stopping the resource switches the guest over, so the other node has its last writes.
  await lab.node(guest.other(node)).run(['e2fsck', '-fn', image]);
}

/**
 * Injects a fault under the database workload. Also throws if an acknowledged write is missing or an unrequested one
 * exists.
 */
export async function endureWriting(guest: ProtectedGuest, fault: Fault, pace: Pace): Promise<Outcome> {
  const { lab } = guest;
  const ledgers = await openLedgers(lab);
  const result = await endure(guest, fault, pace);
  for (const ledger of ledgers) {
    if (fault.mayReboot) await ledger.leave();
    else {
      await ledger.grows(5);
      await ledger.close();
    }
  }
  await fileSystemIsWhole(lab);
  return result;
}
