// Chooses the transport of each virtio device. Legacy virtio has far less state to save at each checkpoint, but it
// needs I/O ports, and each bridge with such a device behind it takes a 4 KiB window of the 64 KiB port space.
//
// A modern device saves the state of 1,024 possible queues, which lengthens every pause.
import type { Virtio } from '../vm.js';
import { isExpressPort, type Bridge } from './bridges.js';
import type { PciDevice } from './device.js';
import type { Placed } from './prune.js';

/** OVMF offers ten windows on q35, which is fewer than SeaBIOS does. The root bus takes one, and one is spare. */
export const IO_WINDOWS_MAX = 8;

export interface Transports {
  readonly byDevice: ReadonlyMap<PciDevice, Virtio>;
  /** The indexes of the bridges that need an I/O window. */
  readonly ioWindows: ReadonlySet<number>;
}

function requiredTransport(
  { virtio }: PciDevice,
  isOnExpressPort: boolean,
  followsLibvirt: boolean,
): Virtio | undefined {
  if (virtio === 'virtio-non-transitional') return 'modern';
  if (virtio === 'virtio-transitional') return 'transitional';
  if (followsLibvirt) return isOnExpressPort ? 'modern' : 'transitional';
  return undefined;
}

/** `followsLibvirt` selects the devices that need the same transport as under libvirt. */
export function chooseTransports(
  endpoints: readonly Placed[],
  bridges: readonly Bridge[],
  followsLibvirt: (device: PciDevice) => boolean,
): Transports {
  const byDevice = new Map<PciDevice, Virtio>();
  const ioWindows = new Set(bridges.filter((bridge) => !isExpressPort(bridge)).map(({ index }) => index));
  const expressPorts = new Set(bridges.filter(isExpressPort).map(({ index }) => index));
  const undecided: Placed[] = [];
  for (const { device, address } of endpoints) {
    const transport =
      device.virtio && requiredTransport(device, expressPorts.has(address.bus), followsLibvirt(device));
    if (transport) byDevice.set(device, transport);
    if (device.virtio && !transport) undecided.push({ device, address });
    else if (transport !== 'modern' && address.bus > 0) ioWindows.add(address.bus);
  }
  for (const { device, address } of undecided) {
    if (address.bus > 0 && ioWindows.size < IO_WINDOWS_MAX) ioWindows.add(address.bus);
    const hasPorts = address.bus === 0 || ioWindows.has(address.bus);
    byDevice.set(device, hasPorts ? 'legacy' : 'modern');
    if (!hasPorts) device.element.adapt('io-ports');
  }
  return { byDevice, ioWindows };
}
