// A read-only USB disk is a SCSI disk behind a bulk-only transport. The guest sees the same device as with usb-storage.
// That device takes no geometry, so a secondary's QEMU would read the disk before its promotion.
import type { ElementReader } from '../element-reader.js';
import { ON_OFF, properties } from '../values.js';
import type { Disk, Properties } from '../vm.js';
import type { UsbDevice } from './usb.js';

const transportId = (disk: string): string => `usb-disk-${disk}`;

export function usbDriveProperties(disk: ElementReader, name: string): Properties {
  return properties({
    bus: `${transportId(name)}.0`,
    'scsi-id': 0,
    lun: 0,
    removable: disk.child('target')?.choice('removable', ON_OFF),
  });
}

export function usbTransportOf(element: ElementReader, { name, serial }: Disk): UsbDevice {
  element.choice('model', ['usb-storage', 'usb-bot']);
  return { element, driver: 'usb-bot', properties: properties({ id: transportId(name), serial }) };
}
