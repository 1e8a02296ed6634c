// Every device lengthens each checkpoint pause. Kemari has no hotplug, so most empty bridges can be omitted.
import type { PciTree } from './assign.js';
import type { Bridge } from './bridges.js';
import type { PciAddress, PciDevice } from './device.js';

export interface Placed<T extends PciDevice = PciDevice> {
  readonly device: T;
  readonly address: PciAddress;
}

export function isSameSlot(one: PciAddress, other: PciAddress): boolean {
  return one.bus === other.bus && one.slot === other.slot;
}

export function withAddresses<T extends PciDevice>(
  devices: readonly T[],
  { addresses }: PciTree,
): Placed<T>[] {
  return devices.flatMap((device) => {
    const address = addresses.get(device);
    return address ? [{ device, address }] : [];
  });
}

/** The firmware numbers the buses depth first, by slot and function. */
function inScanOrder(bridges: readonly Placed<Bridge>[], bus: number): Placed<Bridge>[] {
  return bridges
    .filter(({ address }) => address.bus === bus)
    .toSorted(
      ({ address: one }, { address: other }) => one.slot - other.slot || one.function - other.function,
    )
    .flatMap((bridge) => [bridge, ...inScanOrder(bridges, bridge.device.index)]);
}

/**
 * Returns the bridges up to the last occupied one, parents first. Omitting an earlier bridge would renumber an
 * occupied bus, and the guest derives interface and disk names from bus numbers.
 */
export function neededBridges(tree: PciTree, occupiedBuses: ReadonlySet<number>): Placed<Bridge>[] {
  const bridges = inScanOrder(withAddresses(tree.bridges, tree), 0);
  return bridges.slice(0, bridges.findLastIndex(({ device }) => occupiedBuses.has(device.index)) + 1);
}

/** Returns one device of each slot that lacks function 0. A guest does not scan such a slot. */
export function hiddenSlots(placed: readonly Placed[]): Placed[] {
  return placed.filter((one) => {
    const functions = placed.filter(({ address }) => isSameSlot(address, one.address));
    return functions[0] === one && functions.every(({ address }) => address.function > 0);
  });
}
