import { execa } from 'execa';
import { PROJECT } from '../lab/project.js';

/** The arguments of apt-get for the newest QEMU that Debian offers. */
export const BACKPORTED_QEMU = ['-t', 'trixie-backports', 'qemu-system-x86', 'qemu-utils'];

/**
 * Downloads packages for one of the Debian 13 images.
 * @returns a shell command that installs them there, from the top of the checkout
 */
export async function downloadPackages(
  image: 'debian-trixie' | 'host-vm',
  name: string,
  packages: readonly string[],
): Promise<string> {
  const folder = `cache/packages/${image}-${name}`;
  await execa('bash', ['test/host-vm/download.sh', `cache/${image}/root`, folder, ...packages], {
    cwd: PROJECT,
  });
  return `DEBIAN_FRONTEND=noninteractive dpkg --force-unsafe-io --auto-deconfigure --install ${folder}/archives/*.deb >/dev/null`;
}
