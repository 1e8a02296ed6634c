// Runs the QMP commands of `kemari resize` and `kemari media` on QEMU 10.
import { beforeAll, expect, test } from 'vitest';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import {
  GIB,
  expectDrives,
  guestBytes,
  guestLabel,
  isoOf,
  startWithDrives,
  succeeds,
} from '../drive-steps.js';
import { useProtectedGuest } from '../hooks.js';
import type { ProtectedGuest } from '../protected-guest.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await startWithDrives({ debian: 'trixie' });
});
useProtectedGuest(() => guest);

test('a resize and a change of medium survive a power cut', async () => {
  const primary = await guest.primary();
  const verifier = await WriteVerifier.open(guest.lab);
  await succeeds(guest, 'resize', 'vda', '1G');
  await succeeds(guest, 'media', 'hdc', '--eject');
  await succeeds(guest, 'media', 'hdc', isoOf('SECOND'));
  await expectDrives(guest, GIB, 'SECOND');
  await guest.lab.power.crash(primary);
  await guest.promotedOn(guest.other(primary));
  expect([await guestBytes(guest), await guestLabel(guest)]).toEqual([GIB, 'SECOND']);
  await verifier.waitForEntries(50);
  await verifier.close();
});
