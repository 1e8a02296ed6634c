import type { ElementReader } from '../element-reader.js';
import { numberAttribute, ON_OFF, properties } from '../values.js';
import type { Properties } from '../vm.js';
import {
  impliedController,
  readPciDevice,
  SLOT_MAX,
  type Connector,
  type PciAddress,
  type PciDevice,
} from './device.js';

export interface BusType {
  readonly slots: readonly [first: number, last: number];
  /** The devices that libvirt places on this bus when they have no address. */
  readonly accepts: readonly Connector[];
}

interface BridgeType extends BusType {
  /** QEMU devices. The first is the default. */
  readonly drivers: readonly [string, ...string[]];
  readonly connector: Connector;
}

const EXPRESS_PORT: BusType = { slots: [0, 0], accepts: ['express'] };
const CONVENTIONAL_BUS: BusType = { slots: [1, SLOT_MAX], accepts: ['conventional', 'pci-bridge'] };

export const BRIDGE_TYPES = {
  'pcie-root-port': { ...EXPRESS_PORT, drivers: ['pcie-root-port', 'ioh3420'], connector: 'root-port' },
  'pcie-switch-downstream-port': {
    ...EXPRESS_PORT,
    drivers: ['xio3130-downstream'],
    connector: 'switch-port',
  },
  'pcie-switch-upstream-port': {
    slots: [0, SLOT_MAX],
    accepts: ['switch-port'],
    drivers: ['x3130-upstream'],
    connector: 'express',
  },
  'pcie-to-pci-bridge': { ...CONVENTIONAL_BUS, drivers: ['pcie-pci-bridge'], connector: 'express' },
  'pci-bridge': { ...CONVENTIONAL_BUS, drivers: ['pci-bridge'], connector: 'pci-bridge' },
  'dmi-to-pci-bridge': {
    slots: [0, SLOT_MAX],
    accepts: ['pci-bridge'],
    drivers: ['i82801b11-bridge'],
    connector: 'root-bus',
  },
} as const satisfies Record<string, BridgeType>;
export type BridgeModel = keyof typeof BRIDGE_TYPES;

const DMI_BRIDGE_SLOT = 0x1e;

/** A PCI controller other than the root bus. */
export interface Bridge extends PciDevice {
  readonly index: number;
  readonly model: BridgeModel;
  readonly driver: string;
}

/** The chipset occupies slot 0, and slot 0x1f (q35) or slot 1 (i440FX). */
export function rootBusType(isQ35: boolean): BusType {
  return isQ35
    ? { slots: [1, SLOT_MAX - 1], accepts: ['root-bus', 'root-port'] }
    : { ...CONVENTIONAL_BUS, slots: [2, SLOT_MAX] };
}

export function isExpressPort(bridge: Bridge | undefined): boolean {
  return bridge?.model === 'pcie-root-port' || bridge?.model === 'pcie-switch-downstream-port';
}

export function implicitBridge(element: ElementReader, index: number, model: BridgeModel): Bridge {
  const { drivers, connector } = BRIDGE_TYPES[model];
  const declaration = impliedController('pci', index, model);
  return { element, declaration, index, model, connector, driver: drivers[0] };
}

/** Returns undefined for the root bus and for a refused controller. */
function readBridge(element: ElementReader, index: number, isQ35: boolean): Bridge | undefined {
  const name = element.attribute('model');
  if (name === 'pci-root' || name === 'pcie-root' || (name === undefined && index === 0)) return undefined;
  if (index === 0) {
    element.invalid("has index='0', which is the root bus: write an unused index");
    element.skipRest();
    return undefined;
  }
  const models = isQ35 ? (Object.keys(BRIDGE_TYPES) as BridgeModel[]) : (['pci-bridge'] as const);
  const model = element.choice('model', models) ?? (isQ35 ? 'pcie-root-port' : 'pci-bridge');
  const { drivers, connector }: BridgeType = BRIDGE_TYPES[model];
  const device = readPciDevice(element, connector);
  const driver = element.child('model')?.choice('name', drivers) ?? drivers[0];
  const bridge = {
    ...device,
    index,
    model,
    driver,
    preferredSlots: model === 'dmi-to-pci-bridge' ? [DMI_BRIDGE_SLOT] : [],
  };
  const target = element.child('target');
  const byte = (attribute: string): number | undefined => numberAttribute(target, attribute, [0, 255]);
  const given = properties({
    ...(model === 'pci-bridge' && { chassis_nr: byte('chassisNr') }),
    ...(isExpressPort(bridge) && {
      chassis: byte('chassis'),
      port: byte('port'),
      hotplug: target?.choice('hotplug', ON_OFF),
    }),
  });
  return { ...bridge, properties: { ...device.properties, ...given } };
}

/** Reads the PCI controllers. An expander bus is omitted if it is empty, and refused otherwise. */
export function readBridges(
  controllers: readonly Pick<Bridge, 'element' | 'index'>[],
  devices: readonly PciDevice[],
  isQ35: boolean,
): Bridge[] {
  const expanders = controllers.filter(({ element }) =>
    element.attribute('model')?.endsWith('-expander-bus'),
  );
  const bridges = controllers
    .filter((one) => !expanders.includes(one))
    .flatMap(({ element, index }) => readBridge(element, index, isQ35) ?? []);
  for (const { element, index } of expanders) {
    if ([...bridges, ...devices].some(({ address }) => address?.bus === index))
      element.refuse('pci-expander', ['model']);
    else element.adapt('unused-controller', ['model']);
    element.skipRest();
  }
  return bridges;
}

/** The id, and the values that libvirt uses where <target> has none. */
export function bridgeDefaults({ model, index }: Bridge, address: PciAddress): Properties {
  return properties({
    id: `pci.${index}`,
    ...(model === 'pci-bridge' && { chassis_nr: index }),
    ...(model === 'pcie-root-port' && { chassis: index, port: address.slot * 8 + address.function }),
    ...(model === 'pcie-switch-downstream-port' && { chassis: index, port: address.slot }),
  });
}
