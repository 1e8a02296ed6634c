import type { ElementReader } from '../element-reader.js';
import { PIIX_USB_ADDRESS } from '../pci/assign.js';
import { addressOfType } from '../pci/device.js';
import type { Unplaced } from '../pci/layout.js';
import type { Platform } from '../platform.js';
import { matching, numberAttribute, properties, refuseDuplicates } from '../values.js';
import type { Device, Properties } from '../vm.js';
import { isCompanion, type Controller } from './controller-list.js';
import { controllerDevice, omitUnless } from './controllers.js';
import { CONTROLLER_INDEX_MAX } from './drive-address.js';

interface Model {
  readonly driver: string;
  readonly ports: number;
  /** The ICH9 controllers are functions of one slot. */
  readonly ich9Function?: number;
}

const MODELS = new Map<string, Model>([
  ['qemu-xhci', { driver: 'qemu-xhci', ports: 4 }],
  ['nec-xhci', { driver: 'nec-usb-xhci', ports: 4 }],
  ['piix3-uhci', { driver: 'piix3-usb-uhci', ports: 2 }],
  ['piix4-uhci', { driver: 'piix4-usb-uhci', ports: 2 }],
  ['pci-ohci', { driver: 'pci-ohci', ports: 3 }],
  ['ehci', { driver: 'usb-ehci', ports: 6 }],
  ['ich9-ehci1', { driver: 'ich9-usb-ehci1', ports: 6, ich9Function: 7 }],
  ['ich9-uhci1', { driver: 'ich9-usb-uhci1', ports: 2, ich9Function: 0 }],
  ['ich9-uhci2', { driver: 'ich9-usb-uhci2', ports: 2, ich9Function: 1 }],
  ['ich9-uhci3', { driver: 'ich9-usb-uhci3', ports: 2, ich9Function: 2 }],
]);
/** The slots of the USB controllers in a physical ICH9. */
const ICH9_SLOTS = [0x1d, 0x1a];
const HUB_PORTS = 8;

export interface UsbDevice {
  readonly element: ElementReader;
  readonly driver: string;
  readonly properties?: Properties;
}

interface UsbPort {
  readonly bus: number;
  /** 2 is a root port, and 2.1 is a port of the hub in that root port. */
  readonly port: string;
}

interface HostController extends Model {
  readonly controller: Controller;
  readonly isXhci: boolean;
}

export interface Usb {
  readonly controllers: ReadonlyMap<Controller, Unplaced<Device>>;
  readonly devices: readonly Device[];
}

function controllerId(index: number): string {
  return index === 0 ? 'usb' : `usb${index}`;
}

function readModel(controller: Controller, { isQ35 }: Platform): HostController[] {
  const { declaration } = controller;
  const name = declaration?.attribute('model') ?? (isQ35 && !declaration ? 'qemu-xhci' : 'piix3-uhci');
  const model = MODELS.get(name);
  if (!model) {
    if (name !== 'none') declaration?.adapt('minor-device', ['type', 'model']);
    declaration?.skipRest();
    return [];
  }
  const isXhci = name.endsWith('xhci');
  const ports = isXhci ? numberAttribute(declaration, 'ports', [1, 15]) : undefined;
  return [{ ...model, controller, isXhci, ports: ports ?? model.ports }];
}

function translateController(host: HostController, isUsed: boolean, { isQ35 }: Platform): Unplaced<Device> {
  const { controller, driver, ports, ich9Function, isXhci } = host;
  const id = controllerId(controller.index);
  const device = controllerDevice(
    controller,
    isXhci ? 'express' : 'conventional',
    isXhci ? 'qemu-xhci' : undefined,
  );
  const isInChipset = !isQ35 && controller.index === 0 && driver === 'piix3-usb-uhci';
  const master = controller.declaration?.child('master');
  return {
    pci: omitUnless(isUsed, controller, {
      ...device,
      address: device.address ?? (isInChipset ? PIIX_USB_ADDRESS : undefined),
      ...(ich9Function !== undefined && {
        group: { name: id, function: ich9Function },
        preferredSlots: isQ35 ? ICH9_SLOTS : [],
      }),
    }),
    value: {
      driver,
      properties: properties(
        master
          ? { masterbus: `${id}.0`, firstport: numberAttribute(master, 'startport', [0, 4]) }
          : { id, ...(isXhci && { p2: ports, p3: ports }) },
      ),
    },
  };
}

function portsOf(bus: number, count: number, prefix = ''): UsbPort[] {
  return Array.from({ length: count }, (_, index) => ({ bus, port: `${prefix}${index + 1}` }));
}

function readAddress(device: ElementReader): UsbPort | undefined {
  const address = addressOfType(device, 'usb');
  const bus = numberAttribute(address, 'bus', [0, CONTROLLER_INDEX_MAX]) ?? 0;
  const port =
    address &&
    matching(address, address.attribute('port'), /^\d{1,2}(\.\d){0,3}$/, 'a port such as 1 or 1.2');
  return port === undefined ? undefined : { bus, port };
}

/** A hub must precede the devices that are connected to it. */
function connect(devices: readonly UsbDevice[], rootPorts: readonly UsbPort[]): (UsbDevice & UsbPort)[] {
  const requests = devices.map((device) => ({ ...device, address: readAddress(device.element) }));
  refuseDuplicates(requests, ({ address }) => address && `USB port ${address.bus}-${address.port}`);
  const ports = [...rootPorts];
  const isAt = (port: UsbPort, address: UsbPort | undefined): boolean =>
    address?.bus === port.bus && address.port === port.port;
  return requests.flatMap((request) => {
    request.address ??= ports.find((port) => !requests.some(({ address }) => isAt(port, address)));
    const found = ports.find((port) => isAt(port, request.address));
    if (!found) {
      request.element.invalid(
        "has no free USB port: use <controller type='usb' model='qemu-xhci' ports='15'/>, and remove the device's <address>",
      );
      return [];
    }
    if (request.driver === 'usb-hub') ports.push(...portsOf(found.bus, HUB_PORTS, `${found.port}.`));
    return [{ ...request, ...found }];
  });
}

export function readUsb(
  controllers: readonly Controller[],
  devices: readonly UsbDevice[],
  platform: Platform,
): Usb {
  const hosts = controllers
    .filter(({ type }) => type === 'usb')
    .flatMap((controller) => readModel(controller, platform));
  const rootPorts = hosts.flatMap(({ controller, ports }) =>
    isCompanion(controller.declaration) ? [] : portsOf(controller.index, ports),
  );
  // libvirt assigns ports to the hubs first.
  const rank = ({ driver }: UsbDevice): number => (driver === 'usb-hub' ? 0 : 1);
  const connected = connect(
    devices.toSorted((one, other) => rank(one) - rank(other)),
    rootPorts,
  );
  const isUsed = ({ index }: Controller): boolean =>
    connected.some(({ bus }) => bus === index) || platform.busesInArguments.has(`${controllerId(index)}.0`);
  return {
    controllers: new Map(
      hosts.map((host) => [host.controller, translateController(host, isUsed(host.controller), platform)]),
    ),
    devices: connected.map(({ driver, bus, port, properties: own }) => ({
      driver,
      properties: { ...own, bus: `${controllerId(bus)}.0`, port },
    })),
  };
}
