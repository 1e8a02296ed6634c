// The values by which a guest identifies a drive, for example in /dev/disk/by-id.
import type { ElementReader } from '../element-reader.js';
import { matching, numberAttribute, properties, singleLine } from '../values.js';
import type { Properties } from '../vm.js';
import { formatDriveAddress, type DriveAddress } from './drive-address.js';

/** The number of characters that QEMU reports to the guest. */
const SERIAL_MAX = { virtio: 20, ide: 20, sata: 20, scsi: 36 };
const BLOCK_SIZES = ['512', '1024', '2048', '4096', '8192', '16384', '32768', '65536'];

export interface DriveIdentity {
  readonly serial: string | undefined;
  readonly properties: Properties;
}

function readScsiIdentity(disk: ElementReader, address: DriveAddress): Properties {
  const alias = disk.child('alias')?.attribute('name') ?? '';
  // libvirt keeps only aliases that start with ua-, and generates all others.
  const driveName = `drive-${/^ua-[\w-]{1,200}$/.test(alias) ? alias : formatDriveAddress(address)}`;
  return properties({
    device_id: singleLine(disk.child('serial'), 247) || driveName,
    vendor: singleLine(disk.child('vendor'), 8),
    product: singleLine(disk.child('product'), 16),
  });
}

function readWwn(wwn: ElementReader | undefined): string | undefined {
  const text = wwn && matching(wwn, wwn.text(), /^(0x)?[0-9a-f]{16}$/i, '16 hexadecimal digits');
  return text && `0x${text.slice(-16)}`;
}

/** A virtio disk has no drive address. */
export function readDriveIdentity(disk: ElementReader, address: DriveAddress | undefined): DriveIdentity {
  const serial = disk.child('serial');
  const visible = serial?.text().slice(0, SERIAL_MAX[address?.type ?? 'virtio']) || undefined;
  const blockio = disk.child('blockio');
  return {
    serial: serial && matching(serial, visible, /^[\w.+ -]+$/, 'letters, digits, spaces and "_.+-"'),
    properties: properties({
      ...(address?.type === 'scsi' && readScsiIdentity(disk, address)),
      ...(address && {
        wwn: readWwn(disk.child('wwn')),
        rotation_rate: numberAttribute(disk.child('target'), 'rotation_rate', [1, 65_534]),
      }),
      logical_block_size: blockio?.choice('logical_block_size', BLOCK_SIZES),
      physical_block_size: blockio?.choice('physical_block_size', BLOCK_SIZES),
      discard_granularity: numberAttribute(blockio, 'discard_granularity', [0, 1 << 30]),
    }),
  };
}
