// Runs and verifies the database workload during a fault.
import { join } from 'node:path';
import { execa } from 'execa';
import { ask } from '../lab/kemari/guest-shell.js';
import type { Lab } from '../lab/lab.js';
import { Traffic } from '../lab/traffic/traffic.js';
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

/** Waits until the image has the same contents on both nodes. The guest must have stopped writing. */
export async function waitForEqualCopies(lab: Lab, image: string): Promise<void> {
  const copies = lab.nodes.map((node) => lab.onDisk(node, image));
  await waitFor('equal copies', () => execa('qemu-img', ['compare', '--force-share', ...copies]), WAIT);
}

/** The exit codes of `qemu-img check` that are no failure. A power cut can leak clusters, which only wastes space. */
const IMAGE_CHECKS = new Map<number | undefined, string>([
  [0, 'qemu-img check is clean'],
  [3, 'qemu-img check finds leaked clusters, but no error'],
  [63, 'the image format has no metadata to check'],
]);

async function checkImage(path: string): Promise<string> {
  const { exitCode, all } = await execa('qemu-img', ['check', path], { reject: false, all: true });
  const result = IMAGE_CHECKS.get(exitCode);
  if (result === undefined) throw new Error(`qemu-img check failed on ${path}: ${all}`);
  return result;
}

/**
 * Checks that the idle guest's replicated disk is identical on both hosts. Then shuts the guest down and runs `qemu-img check` and fsck.
 * @returns the result of `qemu-img check`
 */
export async function shutDownAndCheckDisk(guest: ProtectedGuest, disk_mode: DiskMode): Promise<string> {
  const { lab, resource } = guest;
  const image = DATABASES[disk_mode];
  const node = await guest.primary();
  await ask(lab, SHELL_PORT, 'sync; echo done');
  if (disk_mode === 'replicated') await waitForEqualCopies(lab, image);
  await lab.node(node).run(['pcs', 'resource', 'disable', `${resource}-clone`]);
  await lab.settled(WAIT.timeout_ms);
  const raw = join(lab.run, 'disk.raw');
  // Stopping the resource switches the guest over, so the other node has its last writes.
  const last = lab.onDisk(guest.other(node), image);
  const result = await checkImage(last);
  await execa('qemu-img', ['convert', '-O', 'raw', last, raw]);
  await execa('/sbin/e2fsck', ['-fn', raw]);
  return result;
}

/** Boots the guest after `shutDownAndCheckDisk`, and checks that its disk has the entries of the closed verifiers. */
export async function bootAndRecount(
  { lab, resource }: ProtectedGuest,
  verifiers: readonly WriteVerifier[],
): Promise<void> {
  await lab.node(lab.nodes[0] ?? '').run(['pcs', 'resource', 'enable', `${resource}-clone`]);
  await Traffic.guestIsUp(lab);
  await Promise.all(verifiers.map((verifier) => verifier.recount()));
}

/**
 * Runs `inject` under the database workload. Also throws if an acknowledged write is missing or an unrequested one
 * exists.
 */
export async function withWrites<T>(
  { lab }: ProtectedGuest,
  fault: Fault,
  inject: () => Promise<T>,
): Promise<T> {
  const verifiers = await openVerifiers(lab);
  const result = await inject();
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

export const injectFaultWithWrites = (
  guest: ProtectedGuest,
  fault: Fault,
  timing: FaultTiming,
): Promise<Outcome> => withWrites(guest, fault, () => injectFault(guest, fault, timing));
