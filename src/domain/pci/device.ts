import type { ElementReader } from '../element-reader.js';
import type { Implied } from '../finding.js';
import { numberAttribute, ON_OFF, properties } from '../values.js';
import type { Properties } from '../vm.js';

export interface PciAddress {
  /** The index of the PCI controller. The guest's firmware may give the bus another number. */
  readonly bus: number;
  readonly slot: number;
  readonly function: number;
}

/** The kind of slot that libvirt gives a device on q35. On i440FX, every slot is conventional. */
export type Connector = 'express' | 'conventional' | 'root-bus' | 'root-port' | 'switch-port' | 'pci-bridge';

export const VIRTIO_MODELS = ['virtio', 'virtio-transitional', 'virtio-non-transitional'] as const;
export type VirtioModel = (typeof VIRTIO_MODELS)[number];

/** A PCI function of the domain, before addresses are assigned. */
export interface PciDevice {
  /** Receives findings. For an implicit device, this is the element that implies it. */
  readonly element: ElementReader;
  /** How the XML declares the device or could declare it. Absent if an address for it cannot be written. */
  readonly declaration?: 'own' | Implied | undefined;
  readonly connector: Connector;
  /** The address from the XML. */
  readonly address?: PciAddress | undefined;
  /** Slots of the root bus that libvirt tries first. */
  readonly preferredSlots?: readonly number[];
  /** Devices with the same group name share a slot. */
  readonly group?: { readonly name: string; readonly function: number };
  readonly virtio?: VirtioModel | undefined;
  /** An omitted device still takes an address, so that the other devices get the same ones as under libvirt. */
  readonly isOmitted?: boolean;
  readonly properties?: Properties;
}

export const BUS_MAX = 255;
export const SLOT_MAX = 31;
export const FUNCTION_MAX = 7;

export function formatAddress({ bus, slot, function: number }: PciAddress): string {
  return `${[bus, slot].map((part) => part.toString(16).padStart(2, '0')).join(':')}.${number}`;
}

/** Returns the <address> of a device, unless it has another type. */
export function addressOfType(device: ElementReader, type: string): ElementReader | undefined {
  const address = device.child('address');
  if (!address || address.attribute('type') === type) return address;
  address.omit('address-type', ['type']);
  return undefined;
}

export function readPciDevice(element: ElementReader, connector: Connector): PciDevice {
  const given = addressOfType(element, 'pci');
  numberAttribute(given, 'domain', [0, 0]);
  const address = {
    bus: numberAttribute(given, 'bus', [0, BUS_MAX]) ?? 0,
    slot: numberAttribute(given, 'slot', [0, SLOT_MAX]) ?? 0,
    function: numberAttribute(given, 'function', [0, FUNCTION_MAX]) ?? 0,
  };
  return {
    element,
    declaration: 'own',
    connector,
    // libvirt treats 00:00 as a request to assign an address.
    address: address.bus === 0 && address.slot === 0 ? undefined : address,
    properties: properties({
      multifunction: given?.choice('multifunction', ON_OFF),
      'acpi-index': numberAttribute(element.child('acpi'), 'index', [1, 16_383]),
    }),
  };
}

export function impliedController(type: string, index: number, model?: string): Implied {
  return { name: 'controller', attributes: properties({ type, index, model }) };
}

export function readVirtioDevice(element: ElementReader, virtio: VirtioModel = 'virtio'): PciDevice {
  return { ...readPciDevice(element, virtio === 'virtio-transitional' ? 'conventional' : 'express'), virtio };
}
