// A Debian guest writes to PostgreSQL, SQLite and a file on ext4. After host failures, each acknowledged write must
// exist exactly once and the file system must be consistent.
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { execa } from 'execa';
import { beforeAll, describe, expect, test } from 'vitest';
import { assertNoFileSystemErrors, shutDownAndCheckDisk, openVerifiers } from '../../chaos/databases.js';
import type { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { DATABASES, ProtectedGuest } from '../protected-guest.js';
import { useProtectedGuest } from '../hooks.js';

const WAIT = { timeout_ms: 120_000 };

/** Checks that a copy of the image is clean after journal replay and orphan inode cleanup. */
async function expectCleanAfterReplay(image: string): Promise<void> {
  const folder = await mkdtemp('/tmp/kemari-fsck-');
  try {
    const copy = join(folder, 'disk');
    await execa('cp', ['--sparse=always', image, copy]);
    const { exitCode, stdout } = await execa('e2fsck', ['-fp', copy], { reject: false });
    // Exit code 1 means that e2fsck made only safe automatic repairs.
    expect([0, 1], stdout).toContain(exitCode);
    await execa('e2fsck', ['-fn', copy]);
  } finally {
    await rm(folder, { recursive: true });
  }
}

describe.each(['shared', 'replicated'] as const)('disk_mode=%s', (disk_mode) => {
  const image = DATABASES[disk_mode];
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await ProtectedGuest.hosts();
    await guest.createWithDatabases(disk_mode);
  });
  useProtectedGuest(() => guest);

  const waitForAll = (verifiers: readonly WriteVerifier[], count: number) =>
    Promise.all(verifiers.map((verifier) => verifier.waitForEntries(count)));

  test('repeated primary host failures lose no writes', async () => {
    const verifiers = await openVerifiers(guest.lab);
    // For more timings: npm run chaos -- --disk shared --fault "power of the primary" --steps 100
    for (const moment_ms of [40, 190, 430]) {
      const primary = await guest.protected();
      await waitForAll(verifiers, 10);
      await sleep(moment_ms);
      await guest.lab.power.crash(primary);
      await guest.promotedOn(guest.other(primary), WAIT.timeout_ms);
      await waitForAll(verifiers, 10);
      await waitFor(`power on ${primary}`, () => guest.lab.power.isOn(primary), WAIT);
    }
    for (const verifier of verifiers) await verifier.close();
    await assertNoFileSystemErrors(guest.lab);
  });

  test('the secondary host fails during writes and resynchronizes', async () => {
    const verifiers = await openVerifiers(guest.lab);
    for (let round = 0; round < 2; round += 1) {
      const secondary = guest.other(await guest.protected());
      await waitForAll(verifiers, 10);
      await guest.lab.power.crash(secondary);
      await waitForAll(verifiers, 10);
      await waitFor(`power on ${secondary}`, () => guest.lab.power.isOn(secondary), WAIT);
    }
    await guest.protected();
    for (const verifier of verifiers) await verifier.close();
  });

  test('simultaneous power loss on both hosts loses no writes', async () => {
    const { lab } = guest;
    const verifiers = await openVerifiers(guest.lab);
    await waitForAll(verifiers, 10);
    await Promise.all(lab.nodes.map((node) => lab.power.off(node)));
    for (const node of lab.nodes) await expectCleanAfterReplay(lab.onDisk(node, image));
    await Promise.all(lab.nodes.map((node) => lab.power.on(node)));
    await guest.protected();
    await Traffic.guestIsUp(lab);
    for (const verifier of verifiers) await verifier.closeAfterOutage();
    await assertNoFileSystemErrors(guest.lab);
    const next = await openVerifiers(guest.lab);
    await waitForAll(next, 5);
    for (const verifier of next) await verifier.close();
  });

  test('the disks of an idle guest match and pass fsck after shutdown', async () => {
    await shutDownAndCheckDisk(guest, disk_mode);
  });
});
