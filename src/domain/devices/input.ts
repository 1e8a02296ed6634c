import type { ElementReader } from '../element-reader.js';
import { readPciDevice } from '../pci/device.js';
import type { Unplaced } from '../pci/layout.js';
import type { Device } from '../vm.js';
import type { UsbDevice } from './usb.js';

const USB_DRIVERS = { mouse: 'usb-mouse', keyboard: 'usb-kbd', tablet: 'usb-tablet' };

/** Reads input devices and USB hubs. The PS/2 devices are part of the chipset. */
export function readInputs(devices: ElementReader): { usb: UsbDevice[]; virtio: Unplaced<Device>[] } {
  const usb = devices.children('hub').map((element) => {
    element.choice('type', ['usb']);
    return { element, driver: 'usb-hub' };
  });
  const virtio: Unplaced<Device>[] = [];
  for (const element of devices.children('input')) {
    const type =
      element.required('type', 'tablet') &&
      element.choice('type', ['mouse', 'keyboard', 'tablet', 'passthrough', 'evdev']);
    if (!type || type === 'passthrough' || type === 'evdev') {
      if (type) element.refuse('hostdev', ['type']);
      element.skipRest();
      continue;
    }
    const bus =
      type === 'tablet'
        ? (element.choice('bus', ['usb', 'virtio']) ?? 'usb')
        : element.choice('bus', ['ps2', 'usb', 'virtio']);
    if (bus === 'usb') usb.push({ element, driver: USB_DRIVERS[type] });
    if (bus !== 'virtio') continue;
    // virtio-input has only the modern transport, so there is nothing to choose.
    element.choice('model', ['virtio', 'virtio-non-transitional']);
    virtio.push({
      pci: readPciDevice(element, 'express'),
      value: { driver: `virtio-${type}-pci`, properties: {} },
    });
  }
  return { usb, virtio };
}
