import { existsSync } from 'node:fs';

const DEBIAN = '/usr/share/seabios/vgabios-stdvga.bin';
const RHEL = '/usr/share/seavgabios/vgabios-stdvga.bin';

/** The BIOS of the standard VGA adapter. If it is not installed, the path at which this distribution installs it. */
export function videoBios(exists: (path: string) => boolean = existsSync): string {
  return [DEBIAN, RHEL].find((path) => exists(path)) ?? (exists('/etc/redhat-release') ? RHEL : DEBIAN);
}
