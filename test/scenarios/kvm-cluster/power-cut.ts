// Runs in the host VM. Cuts the power of each node in turn, so the second replica comes from a promoted QEMU's dirty log.
import { cp, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { makeSyncKey } from '../../../src/config/sync-key.js';
import { isInHostVm } from '../../host-vm/host-vm.js';
import { domainPath, domainXml } from '../../lab/kemari/domain.js';
import { GUEST_INITRD, GUEST_KERNEL, SYNC_KEY } from '../../lab/kemari/install.js';
import { PROJECT } from '../../lab/project.js';
import { DISK, bootGuest, cutPower, report, say } from '../host-vm-cluster.js';
import { RESOURCE } from '../protected-guest.js';

/** The first three parameters shorten the boot under the emulator. */
const XML = domainXml({ memory_mib: 128, disk: { source: DISK } }).replace(
  '</cmdline>',
  ' mitigations=off init_on_alloc=0 cryptomgr.notests kemari.shell=1</cmdline>',
);

/** The nodes share these files through their overlays, so the emulator translates the programs only once. */
async function install(): Promise<void> {
  await execa('bash', [join(PROJECT, 'packaging/install.sh')]);
  await mkdir('/etc/kemari', { recursive: true });
  await makeSyncKey(SYNC_KEY, false);
  await writeFile(domainPath(RESOURCE), XML);
  await cp(join(PROJECT, 'cache/guest/vmlinuz'), GUEST_KERNEL);
  await cp(join(PROJECT, 'cache/guest/initrd.gz'), GUEST_INITRD);
}

if (!isInHostVm())
  throw new Error('this program changes /usr and /etc; run it with: npm run test:long -- kvm-cluster');
say('installing Kemari');
await install();
await report('kvm-cluster', {}, async (guest) => {
  const first = await bootGuest(guest, { tracker: 'kvm-log' });
  const results: object[] = [];
  for (const primary of [first, guest.other(first)]) {
    const { accel, tracker }: { accel: string; tracker?: string } = await guest.engine(primary);
    results.push({ accel, tracker, ...(await cutPower(guest, primary)) });
  }
  return results;
});
