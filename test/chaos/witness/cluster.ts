// The cluster of `npm run chaos -- --witness`: two nodes, and a third machine with the quorum device and the witness.
import { setTimeout as sleep } from 'node:timers/promises';
import { setUpWitnesses, type Witness } from '../../lab/kemari/witness.js';
import type { LabOptions } from '../../lab/settings.js';
import type { DiskMode, ProtectedGuest } from '../../scenarios/protected-guest.js';
import { createGuest, type GuestKind } from '../guest.js';

export const WITNESS_CLUSTER: LabOptions = {
  qdevice: true,
  // Leaves time for a promotion, and for the old primary to continue after it.
  fence_duration_s: 5,
  // The timers that `kemari tune` chooses. It then needs no pcsd, and a fenced node can boot sooner.
  token_ms: 1000,
  consensus_ms: 1200,
  qdevice_timeout_ms: 1750,
  // A small state directory has no room for the failover journal.
  small_directories: false,
};

/** Many steps end with an initial sync, so the guest is as small as the databases allow. */
const MEMORY_MIB = 256;

/** Pacemaker applies a new load-threshold at its next load check. */
const LOAD_CHECK_INTERVAL_MS = 30_000;

/** Starts the witness and the database guest, tunes the cluster, and returns when the pair is armed. */
export async function createArmedGuest(
  guest: ProtectedGuest,
  disk: DiskMode,
  format: GuestKind['format'],
): Promise<Witness> {
  const { lab } = guest;
  const [witness] = await setUpWitnesses(lab);
  if (!witness) throw new Error('the test cluster has no witness');
  await createGuest(guest, { disk, format, compare: false, memory_mib: MEMORY_MIB });
  await lab
    .node('n1')
    .run(['kemari', 'tune', '--apply', ...(disk === 'shared' ? ['--failover-journal'] : [])]);
  await Promise.all([guest.armed(), sleep(LOAD_CHECK_INTERVAL_MS)]);
  return witness;
}
