// The steps of a failover with a journal, for any kind of shared storage.
import { expect } from 'vitest';
import { FENCE_HOLD } from '../../chaos/pending-fencing.js';
import { hasJournal } from '../../lab/kemari/journal.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import type { ProtectedGuest } from '../protected-guest.js';

export const WAIT = { timeout_ms: 120_000 };

/** Cuts the primary's power, and returns when the guest has confirmed writes in its journal. The fencing waits for `fence`. */
export async function resumeOnJournal(guest: ProtectedGuest) {
  const { lab } = guest;
  const { primary, secondary } = await guest.armed();
  await lab.idle(secondary);
  const verifier = await WriteVerifier.open(lab, 'file', { pause_s: 0.01 });
  await verifier.waitForEntries(20);
  const holds = (command: string) =>
    Promise.all(
      lab.nodes.filter((node) => node !== primary).map((node) => lab.node(node).run([command, FENCE_HOLD])),
    );
  await holds('touch');
  await lab.power.crash(primary);
  await verifier.waitForEntries(50);
  expect((await guest.engine(secondary)).journal?.state).toBe('waiting');
  expect(hasJournal(lab, secondary, guest.resource)).toBe(true);
  return { primary, secondary, verifier, fence: () => holds('rm') };
}
