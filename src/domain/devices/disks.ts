import { nameOfSource } from '../disk-source.js';
import type { ElementReader } from '../element-reader.js';
import type { BootDevice } from '../machine/os.js';
import { readVirtioDevice, VIRTIO_MODELS } from '../pci/device.js';
import type { Unplaced } from '../pci/layout.js';
import type { Platform } from '../platform.js';
import { matching, properties, refuseDuplicates, requiredNumber } from '../values.js';
import type { Cdrom, Disk } from '../vm.js';
import {
  isEmptyDrive,
  readDiskStorage,
  readErrorPolicy,
  readFormat,
  readMediumSource,
} from './disk-backend.js';
import { readDiscard, readWriteCache } from './disk-driver.js';
import {
  driveAddressProperties,
  driveNumber,
  formatDriveAddress,
  readDriveAddress,
  type DriveAddress,
} from './drive-address.js';
import { readDriveIdentity } from './drive-identity.js';
import { readIoLimits } from './io-limits.js';
import type { UsbDevice } from './usb.js';
import { usbDriveProperties, usbTransportOf } from './usb-disk.js';

const BOOT_ORDER_MAX = 999;

/** What disks and CD-ROM drives have in common. */
export interface Drive {
  readonly element: ElementReader;
  readonly kind: BootDevice;
  readonly name: string;
  /** A virtio or USB disk has none. */
  readonly address: DriveAddress | undefined;
  readonly boot_order: number | undefined;
}

export interface Storage {
  readonly drives: readonly Drive[];
  readonly disks: readonly Unplaced<Disk>[];
  readonly cdroms: readonly Cdrom[];
  /** The USB devices that the disks on that bus are attached to. */
  readonly usb: readonly UsbDevice[];
}

/** Without a bus attribute, the prefix of the target name decides. */
export function busOf(target: ElementReader | undefined): string {
  const prefix = target?.attribute('dev')?.slice(0, 2) ?? '';
  return target?.attribute('bus') ?? { hd: 'ide', sd: 'scsi', xv: 'xen' }[prefix] ?? 'virtio';
}

function readTarget(disk: ElementReader, { isQ35 }: Platform): Pick<Drive, 'name' | 'address'> {
  const target = disk.requiredChild('target', "<target dev='vda' bus='virtio'/>");
  const name =
    (target &&
      matching(
        target,
        target.required('dev', 'vda'),
        /^(vd|sd|hd|xvd)[a-z]{1,2}$/,
        'a name such as vda, sdb or hdc',
      )) ??
    '';
  const bus = busOf(target);
  const isReadOnlyDisk = disk.attribute('device') !== 'cdrom' && disk.child('readonly') !== undefined;
  if (bus === 'virtio' || (bus === 'usb' && isReadOnlyDisk)) return { name, address: undefined };
  if (bus !== 'scsi' && bus !== 'sata' && bus !== 'ide') {
    target?.refuse(isReadOnlyDisk ? 'read-only-bus' : 'disk-bus', ['dev', 'bus']);
    disk.child('address')?.skipRest();
    return { name, address: undefined };
  }
  const address = readDriveAddress(disk, bus, name);
  if (bus === 'ide' && (isQ35 || address.controller > 0))
    target?.invalid(
      "needs an IDE port that this machine type lacks: write bus='sata', and remove any <address>",
    );
  return { name, address };
}

function readDrive(element: ElementReader, platform: Platform, hasVirtioScsi: boolean): Drive[] {
  const device = element.choice('device', ['disk', 'cdrom', 'floppy', 'lun']);
  const bus = busOf(element.child('target'));
  const isUnavailable =
    device === 'floppy' || (device === 'cdrom' && (bus === 'usb' || (bus === 'scsi' && !hasVirtioScsi)));
  if (isUnavailable && isEmptyDrive(element)) {
    element.omit('empty-drive', ['device']);
    return [];
  }
  if (device === 'floppy') {
    element.refuse('floppy', ['device']);
    element.skipRest();
    return [];
  }
  if (device === 'lun') element.refuse('scsi-passthrough', ['device']);
  const boot_order = requiredNumber(element.child('boot'), 'order', [1, BOOT_ORDER_MAX]);
  return [
    { element, kind: device === 'cdrom' ? 'cdrom' : 'hd', ...readTarget(element, platform), boot_order },
  ];
}

/** libvirt keeps the buses in order of appearance, and sorts the drives of each bus by name. */
function sorted(drives: readonly Drive[]): Drive[] {
  const bus = ({ element }: Drive): string => busOf(element.child('target'));
  const rank = (drive: Drive): number => drives.findIndex((other) => bus(other) === bus(drive));
  return drives.toSorted(
    (one, other) => rank(one) - rank(other) || driveNumber(one.name) - driveNumber(other.name),
  );
}

/** Each <os><boot dev> selects the first drive of its kind. Per-device boot orders take precedence. */
function withBootOrder(drives: readonly Drive[], bootDevices: readonly BootDevice[]): readonly Drive[] {
  if (drives.some(({ boot_order }) => boot_order !== undefined)) return drives;
  const firstOfEach = (kinds: readonly BootDevice[]): Drive[] =>
    [...new Set(kinds)].flatMap((kind) => drives.find((drive) => drive.kind === kind) ?? []);
  const selected = firstOfEach(bootDevices);
  const order = selected.length > 0 ? selected : firstOfEach(['hd', 'cdrom']).slice(0, 1);
  return drives.map((drive) =>
    order.includes(drive) ? { ...drive, boot_order: order.indexOf(drive) + 1 } : drive,
  );
}

function readDisk({ element, name, address, boot_order }: Drive, platform: Platform): Unplaced<Disk> {
  const { isQ35, uuid } = platform;
  const isUsb = busOf(element.child('target')) === 'usb';
  const identity = readDriveIdentity(element, address);
  const readOnly = element.child('readonly');
  if (address && address.type !== 'scsi')
    readOnly?.invalid("is not possible for an IDE or SATA disk: remove it, or write bus='virtio'");
  const all = {
    ...(address && driveAddressProperties(address, isQ35)),
    ...(isUsb && usbDriveProperties(element, name)),
    ...identity.properties,
    ...readWriteCache(element, platform),
  };
  return {
    pci:
      busOf(element.child('target')) === 'virtio'
        ? readVirtioDevice(element, element.choice('model', VIRTIO_MODELS))
        : undefined,
    value: {
      name,
      ...readDiskStorage(element, uuid),
      ...readIoLimits(element),
      read_only: readOnly !== undefined,
      ...readErrorPolicy(element),
      ...readDiscard(element, platform),
      serial: identity.serial,
      boot_order,
      ...(address && { bus: address.type }),
      ...(isUsb && { bus: 'usb' as const }),
      ...(Object.keys(all).length > 0 && { properties: all }),
    },
  };
}

function readMedium(drive: ElementReader): string | undefined {
  if (isEmptyDrive(drive)) {
    drive.attribute('type');
    for (const name of ['source', 'driver']) drive.child(name)?.skipRest();
    return undefined;
  }
  if (drive.attribute('type') === 'network') {
    const source = drive.child('source');
    source?.refuse('network-medium', ['protocol']);
    source?.skipRest();
    return undefined;
  }
  const source = readMediumSource(drive);
  return source && nameOfSource(source);
}

function readCdrom({ element, name, address, boot_order }: Drive, { isQ35 }: Platform): Cdrom[] {
  // A CD-ROM is always read-only, so sharing it is safe.
  for (const flag of ['readonly', 'shareable']) element.child(flag);
  const medium = readMedium(element);
  const target = element.child('target');
  if (medium !== undefined && target?.attribute('tray') === 'open') target.adapt('open-tray', ['tray']);
  const format = isEmptyDrive(element) ? 'raw' : readFormat(element);
  const { serial, properties: identity } = readDriveIdentity(element, address);
  if (address)
    return [
      {
        name,
        bus: address.type,
        medium,
        format,
        boot_order,
        properties: properties({ ...driveAddressProperties(address, isQ35), ...identity, serial }),
      },
    ];
  // Any other bus has already been refused.
  if (busOf(element.child('target')) === 'virtio')
    element.invalid("is a CD-ROM drive on an unsuitable bus: write bus='sata' in <target>");
  element.child('address')?.skipRest();
  return [];
}

export function readStorage(
  devices: ElementReader,
  platform: Platform,
  bootDevices: readonly BootDevice[],
): Storage {
  const hasVirtioScsi = devices
    .children('controller')
    .some((one) => one.attribute('type') === 'scsi' && one.attribute('model')?.startsWith('virtio'));
  const drives = withBootOrder(
    sorted(devices.children('disk').flatMap((disk) => readDrive(disk, platform, hasVirtioScsi))),
    bootDevices,
  );
  const disks = drives
    .filter(({ kind }) => kind === 'hd')
    .map((drive) => ({ element: drive.element, ...readDisk(drive, platform) }));
  const cdroms = drives.filter(({ kind }) => kind === 'cdrom').flatMap((drive) => readCdrom(drive, platform));
  refuseDuplicates(drives, ({ name }) => name && `target ${name}`);
  refuseDuplicates(drives, ({ address }) => address && `drive address ${formatDriveAddress(address)}`);
  refuseDuplicates(drives, ({ boot_order }) => (boot_order ? `boot order ${boot_order}` : undefined));
  refuseDuplicates(
    disks,
    ({ value: { source } }) => nameOfSource(source) && `source ${nameOfSource(source)}`,
  );
  const usb = disks
    .filter(({ value }) => value.bus === 'usb' && value.read_only)
    .map(({ element, value }) => usbTransportOf(element, value));
  return { drives, disks, cdroms, usb };
}
