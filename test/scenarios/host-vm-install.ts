// Installs Kemari and the small guest in a host VM with KVM.
import { cp, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { makeSyncKey } from '../../src/config/sync-key.js';
import { isInHostVm } from '../host-vm/host-vm.js';
import { domainPath, domainXml } from '../lab/kemari/domain.js';
import { GUEST_INITRD, GUEST_KERNEL, SYNC_KEY } from '../lab/kemari/install.js';
import { PROJECT } from '../lab/project.js';
import { say } from './host-vm-cluster.js';
import { RESOURCE } from './protected-guest.js';

/** The first three parameters shorten the boot under the emulator. */
const KERNEL_PARAMETERS = 'mitigations=off init_on_alloc=0 cryptomgr.notests kemari.shell=1';

/** The nodes share these files through their overlays, so the emulator translates the programs only once. */
export async function installInHostVm(image: string): Promise<void> {
  if (!isInHostVm())
    throw new Error('this program changes /usr and /etc; run its suite with npm run test:long');
  say('installing Kemari');
  await execa('bash', [join(PROJECT, 'packaging/install.sh')]);
  await mkdir('/etc/kemari', { recursive: true });
  await makeSyncKey(SYNC_KEY, false);
  const xml = domainXml({ memory_mib: 128, disk: { source: image } });
  await writeFile(domainPath(RESOURCE), xml.replace('</cmdline>', ` ${KERNEL_PARAMETERS}$&`));
  await cp(join(PROJECT, 'cache/guest/vmlinuz'), GUEST_KERNEL);
  await cp(join(PROJECT, 'cache/guest/initrd.gz'), GUEST_INITRD);
}
