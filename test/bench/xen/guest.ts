// The guest that both Kemari and Remus checkpoint: idle, with 128 MiB, one vCPU, a virtio NIC, an IDE disk and no display.
// With PV drivers, it replaces the NIC and the disk with Xen's.
import { readFile, truncate, writeFile } from 'node:fs/promises';
import { waitFor } from '../../lab/wait-for.js';
import type { Machine } from '../testbed/machine.js';

export const MACHINE: Machine = {
  ...{ name: 'xen', image: 'guest', memory_mib: 128, vcpus: 1, number: 60, disk_mode: 'shared' },
};
/** The time that the guest runs between two checkpoints. */
export const INTERVAL_MS = 300;
/** Polling takes CPU time from the checkpoints. */
export const WAIT = { timeout_ms: 900_000, interval_ms: 2000 };
const DISK_BYTES = 16 << 20;

export async function createDisk(path: string): Promise<void> {
  await writeFile(path, '');
  await truncate(path, DISK_BYTES);
}

export async function booted(console_log: string): Promise<void> {
  const isReady = async () => (await readFile(console_log, 'utf8')).includes('READY');
  await waitFor('the guest to boot', isReady, WAIT);
}
