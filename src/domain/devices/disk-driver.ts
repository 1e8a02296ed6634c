// The settings in the <driver> of a hard disk that decide what happens to the guest's data.
import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';
import type { Disk, Properties } from '../vm.js';

/** libvirt ignores discards by default. Before hardware version 3, the engine always passes them on. */
export function readDiscard(
  disk: ElementReader,
  { hardwareVersion, isXen }: Platform,
): Pick<Disk, 'ignores_discards'> {
  const driver = disk.child('driver');
  if (hardwareVersion >= 3)
    return driver?.choice('discard', ['unmap', 'ignore']) === 'unmap' ? {} : { ignores_discards: true };
  if (driver?.attribute('discard') === 'ignore') driver.adapt('discard', ['discard'], versionAdvice(isXen));
  return {};
}

/** Without a write cache, QEMU flushes each write. A guest that never flushes relies on that. */
export function readWriteCache(disk: ElementReader, { hardwareVersion, isXen }: Platform): Properties {
  const driver = disk.child('driver');
  if (!driver || !['writethrough', 'directsync'].includes(driver.peek('cache') ?? '')) return {};
  driver.attribute('cache');
  if (hardwareVersion >= 3) return { 'write-cache': 'off' };
  driver.adapt('write-cache', ['cache'], versionAdvice(isXen));
  return {};
}

function versionAdvice(isXen: boolean): string | undefined {
  return isXen ? undefined : 'hardware version 3 applies the setting';
}
