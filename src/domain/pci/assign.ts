// Assigns PCI addresses and adds missing bridges with the same result as libvirt's QEMU driver.
import { refuseDuplicates } from '../values.js';
import {
  BRIDGE_TYPES,
  implicitBridge,
  rootBusType,
  type Bridge,
  type BridgeModel,
  type BusType,
} from './bridges.js';
import { BUS_MAX, formatAddress, FUNCTION_MAX, type PciAddress, type PciDevice } from './device.js';

export interface PciTree {
  /** Sorted by index, without gaps. */
  readonly bridges: readonly Bridge[];
  /** After a refusal, some devices may have no address. */
  readonly addresses: ReadonlyMap<PciDevice, PciAddress>;
}

/** The function of the i440FX chipset's slot that holds the first USB controller. */
export const PIIX_USB_ADDRESS: PciAddress = { bus: 0, slot: 1, function: 2 };

class Allocator {
  readonly addresses = new Map<PciDevice, PciAddress>();
  /** The devices in each slot, by function number. */
  readonly #slots = new Map<string, Map<number, PciDevice>>();
  readonly #groups = new Map<string, PciAddress>();

  reserve(device: PciDevice, address: PciAddress): void {
    this.addresses.set(device, address);
    this.#slots.set(
      `${address.bus}:${address.slot}`,
      this.#occupants(address.bus, address.slot).set(address.function, device),
    );
    if (device.group) this.#groups.set(device.group.name, address);
  }

  /** Places the device with its group, or else in the first of these slots that has room. */
  place(device: PciDevice, slots: Iterable<readonly [bus: number, slot: number]>): boolean {
    if (this.addresses.has(device)) return true;
    const shared = device.group && this.#groups.get(device.group.name);
    if (shared) {
      this.reserve(device, { ...shared, function: device.group.function });
      return true;
    }
    for (const [bus, slot] of slots) {
      const number = this.#freeFunction(device, this.#occupants(bus, slot));
      if (number === undefined) continue;
      this.reserve(device, { bus, slot, function: number });
      return true;
    }
    return false;
  }

  #freeFunction(device: PciDevice, occupants: ReadonlyMap<number, PciDevice>): number | undefined {
    if (occupants.size === 0) return device.group?.function ?? 0;
    // libvirt packs only root ports into one slot.
    if ([device, ...occupants.values()].some(({ connector }) => connector !== 'root-port')) return undefined;
    return [...Array(FUNCTION_MAX + 1).keys()].find((number) => !occupants.has(number));
  }

  #occupants(bus: number, slot: number): Map<number, PciDevice> {
    return this.#slots.get(`${bus}:${slot}`) ?? new Map<number, PciDevice>();
  }
}

function busTypes(bridges: readonly Bridge[], isQ35: boolean): BusType[] {
  return [rootBusType(isQ35), ...bridges.map(({ model }) => BRIDGE_TYPES[model])];
}

function* slotsFor(
  device: PciDevice | Bridge,
  buses: readonly BusType[],
  isQ35: boolean,
): Generator<[number, number]> {
  // A bridge must be on a bus with a lower index. This rules out cycles.
  const candidates = 'index' in device ? buses.slice(0, device.index) : buses;
  for (const [bus, { slots, accepts }] of candidates.entries()) {
    if (isQ35 && !accepts.includes(device.connector)) continue;
    for (let slot = slots[0]; slot <= slots[1]; slot += 1) yield [bus, slot];
  }
}

/** Adds a bridge for each index that the XML skips or only mentions in an address. */
function fillGaps(declared: readonly Bridge[], devices: readonly PciDevice[], isQ35: boolean): Bridge[] {
  const all = [...declared, ...devices];
  const bridges: Bridge[] = [];
  for (let index = 1; index <= BUS_MAX; index += 1) {
    const cause =
      declared.find((one) => one.index >= index) ??
      all.find(({ address }) => address && address.bus >= index);
    if (!cause) break;
    const isConventional = all.some(({ address }) => address?.bus === index && address.slot > 0);
    const expressModel = isConventional ? 'pcie-to-pci-bridge' : 'pcie-root-port';
    bridges.push(
      declared.find((one) => one.index === index) ??
        implicitBridge(cause.element, index, isQ35 ? expressModel : 'pci-bridge'),
    );
  }
  return bridges;
}

function checkGivenAddresses(
  devices: readonly (PciDevice | Bridge)[],
  buses: readonly BusType[],
  isQ35: boolean,
): void {
  refuseDuplicates(devices, ({ address }) => address && `PCI address ${formatAddress(address)}`);
  for (const device of devices) {
    const { address, element } = device;
    if (!address) continue;
    const name = formatAddress(address);
    if (!isQ35 && name === formatAddress(PIIX_USB_ADDRESS)) continue;
    const [first, last] = buses[address.bus]?.slots ?? [0, 0];
    if (address.slot < first || address.slot > last)
      element.invalid(
        `has the PCI address ${name}, but that bus offers slots ${first} to ${last}: correct or remove the address`,
      );
    if ('index' in device && address.bus >= device.index)
      element.invalid(`has the PCI address ${name}: write a bus number below the controller's index`);
  }
}

/** The bridges that make room for a device that found no slot. */
function bridgesFor(device: PciDevice, buses: readonly BusType[], isQ35: boolean): BridgeModel[] {
  if ('index' in device) return [];
  if (!isQ35) return ['pci-bridge'];
  if (device.connector === 'express') return ['pcie-root-port'];
  if (device.connector !== 'conventional') return [];
  return buses.some(({ accepts }) => accepts.includes('pci-bridge'))
    ? ['pci-bridge']
    : ['pcie-root-port', 'pcie-to-pci-bridge'];
}

/** `devices` must be in the order in which libvirt assigns addresses. */
export function assignAddresses(
  declared: readonly Bridge[],
  devices: readonly PciDevice[],
  isQ35: boolean,
): PciTree {
  const bridges = fillGaps(declared, devices, isQ35);
  checkGivenAddresses(
    [...bridges, ...devices.filter(({ isOmitted }) => !isOmitted)],
    busTypes(bridges, isQ35),
    isQ35,
  );
  // Bridges take their addresses first, so each new bridge restarts the assignment.
  for (;;) {
    const all = [...bridges, ...devices];
    const buses = busTypes(bridges, isQ35);
    const allocator = new Allocator();
    for (const device of all) if (device.address) allocator.reserve(device, device.address);
    for (const device of all)
      allocator.place(
        device,
        (device.preferredSlots ?? []).map((slot) => [0, slot] as const),
      );
    const unplaced = all.find((device) => !allocator.place(device, slotsFor(device, buses, isQ35)));
    const models = unplaced ? bridgesFor(unplaced, buses, isQ35) : [];
    if (!unplaced || models.length === 0 || bridges.length + models.length > BUS_MAX) {
      unplaced?.element.invalid('has no suitable free PCI slot: add an <address>, or remove the device');
      return { bridges, addresses: allocator.addresses };
    }
    for (const model of models) bridges.push(implicitBridge(unplaced.element, bridges.length + 1, model));
  }
}
