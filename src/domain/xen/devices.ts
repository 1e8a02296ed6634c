import { checkBootOrder } from '../devices/boot.js';
import { readChannels } from '../devices/channels.js';
import { listControllers } from '../devices/controller-list.js';
import { readController } from '../devices/controllers.js';
import type { Hardware } from '../devices/devices.js';
import type { Drive } from '../devices/disks.js';
import { readGraphics } from '../devices/graphics.js';
import { readInputs } from '../devices/input.js';
import { readSoundCards } from '../devices/omitted.js';
import { readRng } from '../devices/rng.js';
import { isVirtioConsole, readConsole } from '../devices/serial.js';
import { readVideo } from '../devices/video.js';
import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';
import type { AdaptedFeature } from '../support/adapted.js';
import { pathText } from '../values.js';
import type { Attachment, Device, NetworkInterface, Vm, XenSettings } from '../vm.js';
import { readXenStorage } from './disks.js';
import { readXenInterfaces } from './interfaces.js';

/** Debian's QEMU for Xen. */
export const XEN_EMULATOR = '/usr/libexec/xen-qemu-system-i386';
/** The chipset has slots 0 and 1, and Xen's platform device has slot 2. */
const FIRST_SLOT = 3;
const USB_PORTS = 2;
const USB_CONTROLLER: Device = {
  driver: 'piix3-usb-uhci',
  properties: { id: 'usb', bus: 'pci.0', addr: '0x1.0x2' },
};

/** Hides the devices that the shared readers must not see, and translates the names of Xen's own models. */
function translate(devices: ElementReader): void {
  const each = (name: string, attribute: string, values: string): ElementReader[] =>
    devices.children(name).filter((one) => values.split(' ').includes(one.attribute(attribute) ?? ''));
  const omit = (elements: readonly ElementReader[], feature?: AdaptedFeature): void => {
    for (const element of elements) {
      if (feature) element.adapt(feature, ['type', 'model']);
      element.hide();
    }
  };
  const refused = ['tpm', 'watchdog', 'panic', 'hub'].flatMap((name) => devices.children(name));
  for (const element of [...refused, ...each('input', 'bus', 'virtio')]) {
    element.refuse('xen-device');
    element.hide();
  }
  omit([...each('controller', 'type', 'xenbus usb pci'), ...each('memballoon', 'model', 'none')]);
  omit(each('input', 'bus', 'xen'));
  omit(devices.children('memballoon'), 'balloon');
  omit(devices.children('console').filter(isVirtioConsole), 'extra-console');
  const isOnXenBus = (channel: ElementReader) => channel.child('target')?.attribute('type') === 'xen';
  omit(devices.children('channel').filter(isOnXenBus), 'xen-channel');
  const hasPassword = (graphics: ElementReader) => graphics.attribute('passwd') !== undefined;
  omit(devices.children('graphics').filter(hasPassword), 'xen-vnc-password');
  for (const model of devices.children('video').flatMap((video) => video.children('model')))
    if (model.attribute('type') === 'xen') model.substitute('type', 'cirrus');
}

function readUsbInputs(devices: ElementReader): Device[] {
  const { usb } = readInputs(devices);
  for (const { element } of usb) element.child('address')?.skipRest();
  for (const { element } of usb.slice(USB_PORTS)) element.omit('minor-device', ['type']);
  const inputs = usb
    .slice(0, USB_PORTS)
    .map(({ driver }, index) => ({ driver, properties: { bus: 'usb.0', port: String(index + 1) } }));
  return inputs.length === 0 ? [] : [USB_CONTROLLER, ...inputs];
}

/** libxl ignores PCI addresses, and fills the slots in order. */
function slotAssigner(): <T extends Attachment>(device: T) => T {
  let slot = FIRST_SLOT;
  return (device) => ({
    ...device,
    properties: { ...device.properties, bus: 'pci.0', addr: `0x${(slot++).toString(16)}` },
  });
}

/** SeaBIOS may be unable to boot from legacy virtio; see devices/bios-boot.ts. */
function withTransport(controller: Device): Device {
  return controller.driver === 'virtio-scsi-pci' ? { ...controller, virtio: 'transitional' } : controller;
}

/** PV drivers unplug SCSI controllers. They do not unplug a virtio interface, so the guest would see it twice. */
function hasPvDevices(interfaces: readonly NetworkInterface[], drives: readonly Drive[]): boolean {
  const models = interfaces.map(({ model }) => model);
  const scsi = drives.find(({ address }) => address?.type === 'scsi');
  if (!models.includes('netfront') && !drives.some(({ name }) => name.startsWith('xvd')))
    return !scsi && !models.includes('virtio');
  scsi?.element.invalid(
    "is on SCSI, which PV drivers unplug: write bus='xen' and a free name such as dev='xvdb'",
  );
  return true;
}

export function readXenDevices(
  devices: ElementReader,
  platform: Platform,
  os: ElementReader | undefined,
): Omit<Hardware['vm'], 'on_watchdog'> & Pick<Vm, 'devices'> & Pick<XenSettings, 'pv_devices'> {
  translate(devices);
  const interfaces = readXenInterfaces(devices, platform);
  const { drives, disks, cdroms } = readXenStorage(devices, platform, os);
  checkBootOrder(os, devices, drives);
  readSoundCards(devices, platform);
  const channels = readChannels(devices);
  const video = readVideo(devices, platform).primary?.value;
  const rng = readRng(devices.child('rng'))?.value;
  const addresses = drives.flatMap(({ element, address }) => (address ? [{ ...address, element }] : []));
  const controllers = listControllers(devices, [
    ...addresses.map(({ element, type, controller }) => ({ element, type, index: controller })),
    ...channels.controllers,
  ])
    .flatMap((one) => readController(one, platform, addresses, [channels.agentPort ?? []].flat()) ?? [])
    .filter(({ pci }) => !pci?.isOmitted);
  const place = slotAssigner();
  return {
    emulator: pathText(devices.child('emulator')) ?? XEN_EMULATOR,
    console_log: readConsole(devices, platform).log,
    // The order of these fields is the order of the PCI slots.
    video: video && place(video),
    interfaces: interfaces.map((nic) => (nic.model === 'netfront' ? nic : place(nic))),
    devices: [...controllers.map(({ value }) => place(withTransport(value))), ...readUsbInputs(devices)],
    rng: rng && place(rng),
    disks,
    cdroms,
    vnc: readGraphics(devices, video !== undefined),
    guest_agent: channels.agent,
    pv_devices: hasPvDevices(interfaces, drives),
  };
}
