// Defines one test per row of the failure matrix. The tests share a cluster.
import { appendFile, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeAll, test } from 'vitest';
import { injectFault } from '../../chaos/inject.js';
import type { Fault } from '../../chaos/fault.js';
import { PROJECT } from '../../lab/project.js';
import type { LabOptions } from '../../lab/settings.js';
import { injectFaultWithWrites } from '../../chaos/databases.js';
import { DATABASES, ProtectedGuest, type DiskMode } from '../protected-guest.js';
import { useProtectedGuest } from '../hooks.js';

export interface MatrixOptions {
  readonly holds_ms?: number;
  readonly lab?: LabOptions;
}

/** Exceeds the time for fencing, a reboot and the peer timeout. A monitor timeout may be longer. */
const HOLDS_MS = 6000;

/** KEMARI_DISK=shared or replicated selects the database guest, which takes three times as long. */
const disk = (Object.keys(DATABASES) as DiskMode[]).find((mode) => mode === process.env['KEMARI_DISK']);

/** With KEMARI_DEBIAN=trixie the hosts run Debian 13 (`test/runner/build.sh debian-13` makes it). */
const debian = process.env['KEMARI_DEBIAN'];

/** Appends the measurements of one row to the report. */
async function record(figures: object): Promise<void> {
  const folder = join(PROJECT, 'cache/reports');
  await mkdir(folder, { recursive: true });
  const line = JSON.stringify({ time: new Date().toISOString(), ...figures });
  await appendFile(join(folder, 'matrix.jsonl'), `${line}\n`);
}

export function testFaults(rows: readonly Fault[], { holds_ms = HOLDS_MS, lab }: MatrixOptions = {}): void {
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await ProtectedGuest.hosts({ ...lab, debian });
    await (disk === undefined ? guest.create() : guest.createWithDatabases(disk));
  });
  useProtectedGuest(() => guest);

  test.each(rows.map((row) => [row.name, row] as const))('%s', async (_, fault) => {
    const { gap_ms, moved, protected_after_ms } = await (
      disk === undefined ? injectFault : injectFaultWithWrites
    )(guest, fault, { holds_ms });
    await record({ row: fault.name, disk, debian, gap_ms, protected_after_ms, moved });
    console.log(
      `downtime: ${gap_ms} ms; protected after ${protected_after_ms} ms; ${moved ? 'moved' : 'stayed'}`,
    );
  });
}
