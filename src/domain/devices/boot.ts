// Kemari cannot boot a guest from the network. That is acceptable only if the firmware tries a drive first.
import type { ElementReader } from '../element-reader.js';
import { isEmptyDrive } from './disk-backend.js';
import type { Drive } from './disks.js';

function readNetworkBoot(boot: ElementReader, isFallback: boolean, shown: readonly string[]): void {
  if (isFallback) boot.adapt('network-fallback', shown);
  else boot.refuse('network-boot', shown);
}

/** Reads the network entries of the boot order, and refuses a domain whose drives are all empty. */
export function checkBootOrder(
  os: ElementReader | undefined,
  devices: ElementReader,
  drives: readonly Drive[],
): void {
  const loaded = drives.filter(({ kind, element }) => kind === 'hd' || !isEmptyDrive(element));
  let hasTriedDrive = false;
  for (const boot of os?.children('boot') ?? []) {
    const device = boot.attribute('dev');
    if (device === 'network') readNetworkBoot(boot, hasTriedDrive, ['dev']);
    hasTriedDrive ||= loaded.some(({ kind }) => kind === device);
  }
  const orderOf = (device: ElementReader): number => Number(device.child('boot')?.attribute('order'));
  for (const nic of devices.children('interface')) {
    const boot = nic.child('boot');
    if (!boot) continue;
    readNetworkBoot(
      boot,
      loaded.some(({ element }) => orderOf(element) < orderOf(nic)),
      ['order'],
    );
    boot.skipRest();
  }
  const all = devices.children('disk');
  if (all.length > 0 && loaded.length === 0 && all.every(isEmptyDrive) && os?.children('kernel').length === 0)
    os.refuseMissing('no-boot-device', 'a device to boot from');
}
