// Two nodes with a quorum device, a witness, and one guest that `kemari tune` has tuned.
import { expect } from 'vitest';
import type { Finding } from '../../../src/doctor/finding.js';
import type { Plan } from '../../../src/tune/plan.js';
import { setUpWitnesses } from '../../lab/kemari/witness.js';
import { ProtectedGuest } from '../protected-guest.js';

/** Makes the changes in the CIB. Those of Corosync's timers need pcsd, and tune fails if it has any to make. */
export async function tuneCluster(guest: ProtectedGuest): Promise<void> {
  await setUpWitnesses(guest.lab);
  await guest.lab.exec('n1', ['kemari', 'tune', '--apply'], { timeout_ms: 120_000 });
  await guest.armed();
}

export async function tunedGuest(debian?: string): Promise<ProtectedGuest> {
  const guest = await ProtectedGuest.hosts({ qdevice: true, default_timers: true, debian });
  await guest.create({ memory_mib: 128 });
  await tuneCluster(guest);
  return guest;
}

export async function doctorFindings({ lab }: ProtectedGuest): Promise<Finding[]> {
  return JSON.parse((await lab.exec('n1', ['kemari', 'doctor', '--json'])).stdout) as Finding[];
}

export async function tuningFindings(guest: ProtectedGuest): Promise<Finding[]> {
  return (await doctorFindings(guest)).filter(({ about }) => about.startsWith('tuning'));
}

/** Checks that tune predicts the same gaps for all VMs, and that none of them waits for the fencing. */
export async function expectEqualGaps({ lab }: ProtectedGuest, count: number): Promise<void> {
  const { vms } = JSON.parse(await lab.node('n1').run(['kemari', 'tune', '--json'])) as Plan;
  const gaps = vms.map(({ now }) => now);
  expect(gaps).toEqual(Array.from({ length: count }, () => gaps[0]));
  expect(JSON.stringify(gaps)).not.toContain('"fencing"');
}
