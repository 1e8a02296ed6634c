// Creates benchmark disks from the database guest's image, or from a machine's own.
import { open, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { PROJECT } from '../../lab/project.js';
import { diskOf, type Machine } from './machine.js';

const SYSTEM = join(PROJECT, 'cache/guest-disk/disk.img');

export async function copySystem(path: string, image = SYSTEM): Promise<void> {
  await execa('cp', ['--sparse=always', image, path]);
  // Otherwise the guest's first direct reads would wait for the host's write-back.
  await execa('sync', [path]);
}

/** Creates a protected guest's shared disk, or its two disk replicas. The second replica starts empty. */
export async function createDisks(run: string, machine: Machine): Promise<void> {
  const { disk_mode, data_disk, data_image = SYSTEM } = machine;
  if (disk_mode === undefined) return;
  const [first, second] = [diskOf(run, machine, 'n1'), diskOf(run, machine, 'n2')];
  const { size } = await stat(data_image);
  if (data_disk === 'qcow2') {
    await execa('qemu-img', ['convert', '-t', 'none', '-f', 'raw', '-O', 'qcow2', data_image, first]);
    if (disk_mode === 'replicated') await execa('qemu-img', ['create', '-f', 'qcow2', second, String(size)]);
    return;
  }
  await copySystem(first, data_image);
  if (disk_mode === 'shared') return;
  const file = await open(second, 'w');
  await file.truncate(size);
  await file.close();
}
