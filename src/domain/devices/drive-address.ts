// Places SCSI, SATA and IDE drives on their controllers.
import type { ElementReader } from '../element-reader.js';
import { addressOfType } from '../pci/device.js';
import { numberAttribute, properties } from '../values.js';
import type { Properties } from '../vm.js';

export interface DriveAddress {
  readonly type: 'scsi' | 'sata' | 'ide';
  readonly controller: number;
  readonly bus: number;
  readonly target: number;
  readonly unit: number;
}

/** `units` is the number of drives that libvirt assigns to one bus. */
const CONTROLLERS = {
  scsi: { buses: 1, units: 7, targetMax: 255, unitMax: 16_383 },
  sata: { buses: 1, units: 6, targetMax: 0, unitMax: 5 },
  ide: { buses: 2, units: 2, targetMax: 0, unitMax: 1 },
};
export const CONTROLLER_INDEX_MAX = 255;

/** sda is 0, sdz is 25 and sdaa is 26. */
export function driveNumber(name: string): number {
  const letters = name.replace(/^x?[hsv]d/, '').split('');
  return letters.reduce((number, letter) => number * 26 + Number.parseInt(letter, 36) - 9, 0) - 1;
}

/** Without an <address>, the target name decides the address. */
export function readDriveAddress(
  disk: ElementReader,
  type: DriveAddress['type'],
  name: string,
): DriveAddress {
  const { buses, units, targetMax, unitMax } = CONTROLLERS[type];
  const address = addressOfType(disk, 'drive');
  if (!address) {
    const number = driveNumber(name);
    const bus = Math.floor(number / units);
    return { type, controller: Math.floor(bus / buses), bus: bus % buses, target: 0, unit: number % units };
  }
  const part = (attribute: string, most: number): number =>
    numberAttribute(address, attribute, [0, most]) ?? 0;
  return {
    type,
    controller: part('controller', CONTROLLER_INDEX_MAX),
    bus: part('bus', buses - 1),
    target: part('target', targetMax),
    unit: part('unit', unitMax),
  };
}

/** The alias that libvirt gives a SCSI drive, such as scsi0-0-0-1. */
export function formatDriveAddress({ type, controller, bus, target, unit }: DriveAddress): string {
  return `${type}${controller}-${bus}-${target}-${unit}`;
}

export function driveAddressProperties(
  { type, controller, bus, target, unit }: DriveAddress,
  isQ35: boolean,
): Properties {
  if (type === 'scsi')
    return properties({ bus: `scsi${controller}.0`, channel: bus, 'scsi-id': target, lun: unit });
  if (type === 'ide') return properties({ bus: `ide.${bus}`, unit });
  // QEMU names the ports of q35's built-in AHCI controller ide.N.
  return { bus: isQ35 && controller === 0 ? `ide.${unit}` : `sata${controller}.${unit}` };
}
