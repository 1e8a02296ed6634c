import type { Platform } from '../platform.js';
import type { AdaptedFeature } from '../support/adapted.js';
import type { Attachment, Device, Properties } from '../vm.js';
import { assignAddresses, PIIX_USB_ADDRESS, type PciTree } from './assign.js';
import { bridgeDefaults, type Bridge } from './bridges.js';
import { formatAddress, type PciDevice } from './device.js';
import { hiddenSlots, isSameSlot, neededBridges, withAddresses, type Placed } from './prune.js';
import { chooseTransports, IO_WINDOWS_MAX } from './virtio.js';

export interface PciLayout {
  /** Bridges and placeholders. QEMU must create them before all other devices. */
  readonly devices: readonly Device[];
  readonly attachments: ReadonlyMap<PciDevice, Attachment>;
}

/** A value of the Vm that still lacks its PCI address. Without `pci`, the device is on another bus. */
export interface Unplaced<T extends Attachment> {
  readonly value: T;
  readonly pci?: PciDevice | undefined;
}

export function attach<T extends Attachment>(
  { value, pci }: Unplaced<T>,
  { attachments }: Pick<PciLayout, 'attachments'>,
): T {
  const attachment = pci && attachments.get(pci);
  if (!attachment?.properties) return { ...value, ...attachment };
  return { ...value, ...attachment, properties: { ...value.properties, ...attachment.properties } };
}

/** Adds one notice for all these devices. */
function adaptAll(devices: readonly PciDevice[], feature: AdaptedFeature): void {
  const [first, ...more] = [...new Set(devices.map(({ element }) => element))].sort(
    (one, other) => one.line - other.line,
  );
  const lines = more.map(({ line }) => line).join(', ');
  first?.adapt(feature, ['model'], lines && `also ${more.length === 1 ? 'line' : 'lines'} ${lines}`);
}

function addressProperties({ device, address }: Placed, tree: PciTree, isQ35: boolean): Properties {
  const hasSiblings = [...tree.addresses.values()].some(
    (other) => other.function > 0 && isSameSlot(other, address),
  );
  return {
    ...device.properties,
    bus: isQ35 && address.bus === 0 ? 'pcie.0' : `pci.${address.bus}`,
    addr: `0x${address.slot.toString(16)}${address.function > 0 ? `.0x${address.function}` : ''}`,
    ...(address.function === 0 && hasSiblings && { multifunction: 'on' }),
  };
}

/** Fills function 0 where it is missing. */
function placeholdersFor(placed: readonly Placed[], isQ35: boolean): Placed[] {
  return hiddenSlots(placed)
    .filter(({ address }) => isQ35 || !isSameSlot(address, PIIX_USB_ADDRESS))
    .map(({ device: { element, connector }, address }) => {
      element.adapt('placeholder');
      return { device: { element, connector, virtio: 'virtio' }, address: { ...address, function: 0 } };
    });
}

/** Lets kemari import write the assigned addresses into the XML. */
function recordAssignments(devices: readonly PciDevice[], tree: PciTree): void {
  for (const { device, address } of withAddresses([...tree.bridges, ...devices], tree)) {
    const { element, declaration } = device;
    if (device.address || !declaration) continue;
    if (declaration === 'own') element.assign(address, undefined);
    else if (!device.isOmitted) element.assign(address, declaration);
  }
}

/** QEMU assigns the slots of a basic domain. */
function basicLayout(bootDevices: readonly PciDevice[], { hardwareVersion }: Platform): PciLayout {
  if (hardwareVersion === 1) adaptAll(bootDevices, 'legacy-boot-device');
  const changed = hardwareVersion === 1 ? [] : bootDevices;
  return { devices: [], attachments: new Map(changed.map((device) => [device, { virtio: 'transitional' }])) };
}

/** `devices` must be in the order in which libvirt assigns addresses. SeaBIOS boots from `bootDevices`. */
export function layOutPci(
  declared: readonly Bridge[],
  devices: readonly PciDevice[],
  platform: Platform,
  bootDevices: readonly PciDevice[],
): PciLayout {
  const { isBasic, isQ35, isWindows, hardwareVersion, busesInArguments } = platform;
  if (isBasic) return basicLayout(bootDevices, platform);
  const tree = assignAddresses(declared, devices, isQ35);
  recordAssignments(devices, tree);
  const present = withAddresses(devices, tree).filter(({ device }) => !device.isOmitted);
  const namedBuses = tree.bridges
    .map(({ index }) => index)
    .filter((index) => busesInArguments.has(`pci.${index}`));
  const bridges = neededBridges(tree, new Set([...present.map(({ address }) => address.bus), ...namedBuses]));
  const placeholders = placeholdersFor([...bridges, ...present], isQ35);
  const endpoints = [...present, ...placeholders];
  const all = [...bridges, ...endpoints];
  const kept = bridges.map(({ device }) => device);
  // Windows binds its boot drivers to PCI ids. For SeaBIOS, see devices/bios-boot.ts.
  const { byDevice, ioWindows } = chooseTransports(
    endpoints,
    kept,
    (device) => isWindows || (hardwareVersion >= 2 && bootDevices.includes(device)),
  );
  const legacy = devices.filter((device) => byDevice.get(device) === 'legacy');

  adaptAll(
    declared.filter((bridge) => !kept.includes(bridge)),
    'unused-controller',
  );
  adaptAll(legacy, 'legacy-virtio');
  adaptAll(
    legacy.filter((device) => bootDevices.includes(device)),
    'legacy-boot-device',
  );
  for (const { device, address } of present)
    if (!device.address && device.element.name === 'interface')
      device.element.adapt('assigned-address', [], formatAddress(address));

  const attachments = new Map(
    all.map((placed) => {
      const virtio = byDevice.get(placed.device);
      return [
        placed.device,
        { ...(virtio && { virtio }), properties: addressProperties(placed, tree, isQ35) },
      ];
    }),
  );
  // By default, the firmware reserves an I/O window for every root port.
  const mustYieldWindow = ({ driver, index }: Bridge): boolean =>
    kept.length > IO_WINDOWS_MAX &&
    driver === 'pcie-root-port' &&
    !ioWindows.has(index) &&
    !bridges.some(({ address }) => address.bus === index);
  const unplaced: Unplaced<Device>[] = [
    ...bridges.map(({ device, address }) => ({
      pci: device,
      value: {
        driver: device.driver,
        properties: {
          ...bridgeDefaults(device, address),
          ...(mustYieldWindow(device) && { 'io-reserve': '0' }),
        },
      },
    })),
    // This controller needs no back end and has little state.
    ...placeholders.map(({ device }) => ({
      pci: device,
      value: { driver: 'virtio-serial-pci', properties: { max_ports: '1' } },
    })),
  ];
  return { attachments, devices: unplaced.map((one) => attach(one, { attachments })) };
}
