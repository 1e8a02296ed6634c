// Creates benchmark disks from the database guest's image, or from a machine's own.
import { open, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { PROJECT } from '../../lab/project.js';
import { diskOf, type Machine } from './machine.js';
import { Pair } from './pair.js';
import type { Testbed } from './testbed.js';

const SYSTEM = join(PROJECT, 'cache/guest-disk/disk.img');

export async function copySystem(path: string, image = SYSTEM): Promise<void> {
  await execa('cp', ['--sparse=always', image, path]);
  // Otherwise the guest's first direct reads would wait for the host's write-back.
  await execa('sync', [path]);
}

async function copyImage(path: string, { data_image, root_gib }: Machine): Promise<void> {
  await copySystem(path, data_image);
  if (root_gib !== undefined) await execa('resize2fs', [path, `${root_gib}G`]);
}

/** Creates the disk of the unprotected guest. Returns its path, or undefined if the machine has no disk. */
export async function createPlainDisk(run: string, machine: Machine): Promise<string | undefined> {
  if (machine.disk_mode === undefined) return undefined;
  const path = join(run, `${machine.name}-plain.img`);
  await copyImage(path, machine);
  return path;
}

/** Creates a protected guest's shared disk, or its two disk replicas. The second replica starts empty. */
export async function createDisks(run: string, machine: Machine): Promise<void> {
  const { disk_mode, data_disk, data_image = SYSTEM } = machine;
  if (disk_mode === undefined) return;
  const [first, second] = [diskOf(run, machine, 'n1'), diskOf(run, machine, 'n2')];
  if (data_disk === 'qcow2') {
    const { size } = await stat(data_image);
    await execa('qemu-img', ['convert', '-t', 'none', '-f', 'raw', '-O', 'qcow2', data_image, first]);
    if (disk_mode === 'replicated') await execa('qemu-img', ['create', '-f', 'qcow2', second, String(size)]);
    return;
  }
  await copyImage(first, machine);
  if (disk_mode === 'shared') return;
  const file = await open(second, 'w');
  await file.truncate((await stat(first)).size);
  await file.close();
}

/** Creates the guest's disks, if it has any, and boots it unprotected. */
export async function bootWithDisks(testbed: Testbed, machine: Machine): Promise<Pair> {
  await createDisks(testbed.run, machine);
  return Pair.boot(testbed, machine);
}
