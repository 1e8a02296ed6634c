// Creates benchmark disks from the database guest's image.
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { PROJECT } from '../../lab/project.js';
import { diskOf, type Machine } from './machine.js';

const SYSTEM = join(PROJECT, 'cache/guest-disk/disk.img');
const SYSTEM_BYTES = 2 ** 30;

export async function copySystem(path: string): Promise<void> {
  await execa('cp', ['--sparse=always', SYSTEM, path]);
}

/** Creates a protected guest's shared disk, or its two disk replicas. The second replica starts empty. */
export async function createDisks(run: string, machine: Machine): Promise<void> {
  if (machine.disk_mode === undefined) return;
  await copySystem(diskOf(run, machine, 'n1'));
  if (machine.disk_mode === 'shared') return;
  const file = await open(diskOf(run, machine, 'n2'), 'w');
  await file.truncate(SYSTEM_BYTES);
  await file.close();
}
