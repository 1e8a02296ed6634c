import type { ElementReader } from '../element-reader.js';
import { readBootDevices } from '../machine/os.js';
import type { Settings } from '../machine/settings.js';
import { readBridges } from '../pci/bridges.js';
import type { PciDevice } from '../pci/device.js';
import { attach, layOutPci, type Unplaced } from '../pci/layout.js';
import type { Platform } from '../platform.js';
import { pathText } from '../values.js';
import type { Attachment, Vm } from '../vm.js';
import { virtioBootDevices } from './bios-boot.js';
import { checkBootOrder } from './boot.js';
import { CONSOLE_DEVICE, CONSOLE_PORT, readChannels } from './channels.js';
import { listControllers } from './controller-list.js';
import { readController } from './controllers.js';
import { readStorage } from './disks.js';
import { readGraphics } from './graphics.js';
import { readInputs } from './input.js';
import { readInterfaces } from './interfaces.js';
import { readBalloons, readSoundCards } from './omitted.js';
import { readRefusedDevices } from './refused-pci.js';
import { readRng } from './rng.js';
import { readConsole } from './serial.js';
import { readUsb } from './usb.js';
import { readVideo } from './video.js';
import { readPanicDevices, readWatchdogs } from './watchdog.js';

export interface Hardware {
  readonly vm: Pick<
    Vm,
    | 'emulator'
    | 'console_log'
    | 'interfaces'
    | 'disks'
    | 'cdroms'
    | 'rng'
    | 'video'
    | 'vnc'
    | 'guest_agent'
    | 'on_watchdog'
  >;
  readonly settings: Settings;
}

function pciOf(...devices: readonly (Unplaced<Attachment> | undefined)[]): PciDevice[] {
  return devices.flatMap((device) => device?.pci ?? []);
}

export function readDevices(
  devices: ElementReader,
  platform: Platform,
  os: ElementReader | undefined,
): Hardware {
  const interfaces = readInterfaces(devices, platform);
  const { drives, disks, cdroms, usb: usbDisks } = readStorage(devices, platform, readBootDevices(os));
  checkBootOrder(os, devices, drives);
  const channels = readChannels(devices);
  const guestConsole = readConsole(devices, platform);
  const serialPorts = [channels.agentPort ?? [], guestConsole.isVirtio ? CONSOLE_PORT : []].flat();
  const inputs = readInputs(devices);
  const rng = readRng(devices.child('rng'));
  const video = readVideo(devices, platform);
  const watchdogs = readWatchdogs(devices, platform);
  const panic = readPanicDevices(devices);

  const driveAddresses = drives.flatMap(({ element, address }) => (address ? [{ ...address, element }] : []));
  const listed = listControllers(devices, [
    // libvirt adds a USB controller by default.
    ...(platform.isBasic ? [] : [{ element: devices, type: 'usb', index: 0 } as const]),
    ...driveAddresses.map(({ element, type, controller }) => ({ element, type, index: controller })),
    ...channels.controllers,
  ]);
  const usb = readUsb(listed, [...usbDisks, ...inputs.usb], platform);
  const controllers = listed
    .filter(({ type }) => type !== 'pci')
    .flatMap(
      (one) =>
        (one.type === 'usb'
          ? usb.controllers.get(one)
          : readController(one, platform, driveAddresses, serialPorts)) ?? [],
    );

  const isPassthrough = ({ element }: PciDevice): boolean => element.attribute('type') === 'hostdev';
  // libvirt assigns missing addresses in this order.
  const pciDevices = [
    ...readRefusedDevices(devices, 'filesystem'),
    ...pciOf(...interfaces).filter((one) => !isPassthrough(one)),
    ...readSoundCards(devices, platform),
    ...pciOf(...controllers, ...disks),
    ...pciOf(...interfaces).filter(isPassthrough),
    ...readRefusedDevices(devices, 'hostdev'),
    ...readBalloons(devices),
    ...pciOf(rng, ...watchdogs.devices, video.primary),
    ...video.omitted,
    ...readRefusedDevices(devices, 'shmem'),
    ...pciOf(...inputs.virtio),
    ...readRefusedDevices(devices, 'iommu', 'vsock', 'memory', 'crypto'),
    ...pciOf(...panic.devices),
  ];
  const bridges = readBridges(
    listed.filter(({ type }) => type === 'pci'),
    pciDevices,
    platform.isQ35,
  );
  const bootValues = virtioBootDevices({
    disks: disks.map(({ value }) => value),
    cdroms,
    devices: controllers.map(({ value }) => value),
  });
  const bootDevices = pciOf(...[...disks, ...controllers].filter(({ value }) => bootValues.includes(value)));
  const layout = layOutPci(bridges, pciDevices, platform, platform.bootsWithBios ? bootDevices : []);
  const withoutBackend = [...controllers, ...watchdogs.devices, ...inputs.virtio, ...panic.devices]
    .filter(({ pci }) => !pci?.isOmitted)
    .map((device) => attach(device, layout));
  return {
    vm: {
      emulator: pathText(devices.child('emulator')),
      console_log: guestConsole.log,
      interfaces: interfaces.map((one) => attach(one, layout)),
      disks: disks.map((one) => attach(one, layout)),
      cdroms,
      rng: rng && attach(rng, layout),
      video: video.primary && attach(video.primary, layout),
      vnc: readGraphics(devices, video.primary !== undefined),
      guest_agent: channels.agent,
      on_watchdog: watchdogs.action,
    },
    settings: {
      devices: [
        ...layout.devices,
        ...withoutBackend,
        ...usb.devices,
        ...(guestConsole.isVirtio ? [CONSOLE_DEVICE] : guestConsole.isaDevices),
      ],
      options: watchdogs.options,
      cpuFlags: panic.cpuFlags,
    },
  };
}
