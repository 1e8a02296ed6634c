// A Debian guest writes to PostgreSQL, SQLite and a file on ext4. After host failures, each acknowledged write must
// exist exactly once and the file system must be consistent.
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { execa } from 'execa';
import { beforeAll, describe, expect, test } from 'vitest';
import { fileSystemIsWhole, leavesItWhole, openLedgers } from '../chaos/writing.js';
import type { Ledger } from '../lab/traffic/ledger.js';
import { Traffic } from '../lab/traffic/traffic.js';
import { waitFor } from '../lab/wait-for.js';
import { DATABASES, ProtectedGuest } from './protected-guest.js';
import { eachBeginsProtected } from './story.js';

const PATIENCE = { timeout_ms: 120_000 };

/** Checks that a copy of the image is clean after journal replay and orphan inode cleanup. */
async function isWholeAfterItsJournal(image: string): Promise<void> {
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
  eachBeginsProtected(() => guest);

  const allGrow = (ledgers: readonly Ledger[], count: number) =>
    Promise.all(ledgers.map((ledger) => ledger.grows(count)));

  test('repeated primary host failures lose no writes', async () => {
    const ledgers = await openLedgers(guest.lab);
    // For more timings: npm run chaos -- --disk shared --fault "power of the primary" --steps 100
    for (const moment_ms of [40, 190, 430]) {
      const primary = await guest.protected();
      await allGrow(ledgers, 10);
      await sleep(moment_ms);
      await guest.lab.power.crash(primary);
      await guest.promotedOn(guest.other(primary), PATIENCE.timeout_ms);
      await allGrow(ledgers, 10);
      await waitFor(`power on ${primary}`, () => guest.lab.power.isOn(primary), PATIENCE);
    }
    for (const ledger of ledgers) await ledger.close();
    await fileSystemIsWhole(guest.lab);
  });

  test('the secondary host fails during writes and resynchronizes', async () => {
    const ledgers = await openLedgers(guest.lab);
    for (let round = 0; round < 2; round += 1) {
      const secondary = guest.other(await guest.protected());
      await allGrow(ledgers, 10);
      await guest.lab.power.crash(secondary);
      await allGrow(ledgers, 10);
      await waitFor(`power on ${secondary}`, () => guest.lab.power.isOn(secondary), PATIENCE);
    }
    await guest.protected();
    for (const ledger of ledgers) await ledger.close();
  });

  test('simultaneous power loss on both hosts loses no writes', async () => {
    const { lab } = guest;
    const ledgers = await openLedgers(guest.lab);
    await allGrow(ledgers, 10);
    await Promise.all(lab.nodes.map((node) => lab.power.off(node)));
    for (const node of lab.nodes) await isWholeAfterItsJournal(lab.onDisk(node, image));
    await Promise.all(lab.nodes.map((node) => lab.power.on(node)));
    await guest.protected();
    await Traffic.guestIsUp(lab);
    for (const ledger of ledgers) await ledger.leave();
    await fileSystemIsWhole(guest.lab);
    const next = await openLedgers(guest.lab);
    await allGrow(next, 5);
    for (const ledger of next) await ledger.close();
  });

  test('the disks of an idle guest match and pass fsck after shutdown', async () => {
    await leavesItWhole(guest, disk_mode);
  });
});
