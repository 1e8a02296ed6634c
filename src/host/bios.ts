// Finds SeaBIOS. If a file is not installed, the result is the path at which this distribution installs it.
import { existsSync } from 'node:fs';
import { distribution, type Distribution, type Exists } from './distribution.js';

function locate(file: string, folders: Readonly<Record<Distribution, string>>, exists: Exists): string {
  const pathIn = (folder: string) => `/usr/share/${folder}/${file}`;
  const installed = Object.values(folders).find((folder) => exists(pathIn(folder)));
  return pathIn(installed ?? folders[distribution(exists)]);
}

/** The firmware of a domain without <loader>. */
export function systemBios(exists: Exists = existsSync): string {
  return locate('bios-256k.bin', { debian: 'seabios', rhel: 'seabios', suse: 'qemu' }, exists);
}

/** The BIOS of the standard VGA adapter. */
export function videoBios(exists: Exists = existsSync): string {
  return locate('vgabios-stdvga.bin', { debian: 'seabios', rhel: 'seavgabios', suse: 'qemu' }, exists);
}
