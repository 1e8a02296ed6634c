// Storage and virtio-serial controllers. A controller that no device uses is omitted.
import {
  impliedController,
  readPciDevice,
  readVirtioDevice,
  VIRTIO_MODELS,
  type Connector,
  type PciDevice,
} from '../pci/device.js';
import type { Unplaced } from '../pci/layout.js';
import type { Platform } from '../platform.js';
import { numberAttribute } from '../values.js';
import type { Device } from '../vm.js';
import type { SerialPort } from './channels.js';
import type { Controller } from './controller-list.js';
import type { DriveAddress } from './drive-address.js';

/** `model` is the one that libvirt gives an implicit controller. */
export function controllerDevice(controller: Controller, connector: Connector, model?: string): PciDevice {
  const { element, declaration, type, index } = controller;
  if (declaration) return readPciDevice(declaration, connector);
  // An implicit SCSI controller is refused, and the user adds another one.
  return {
    element,
    connector,
    declaration: type === 'scsi' ? undefined : impliedController(type, index, model),
  };
}

export function omitUnless(isUsed: boolean, { declaration }: Controller, pci: PciDevice): PciDevice {
  if (!isUsed) declaration?.omit('unused-controller', ['type', 'model']);
  return { ...pci, isOmitted: !isUsed };
}

function readScsi(controller: Controller, drives: readonly DriveAddress[]): Unplaced<Device> {
  const { element, declaration, index } = controller;
  const isUsed = drives.some((drive) => drive.type === 'scsi' && drive.controller === index);
  const model = declaration?.attribute('model');
  const virtio = model === 'virtio-scsi' ? 'virtio' : VIRTIO_MODELS.find((one) => one === model);
  if (isUsed && !virtio) {
    if (declaration) declaration.refuse('scsi-model', ['type', 'model']);
    else element.refuseMissing('scsi-model', `SCSI controller ${index}`);
  }
  const pci = virtio ? readVirtioDevice(element, virtio) : controllerDevice(controller, 'conventional');
  return {
    pci: omitUnless(isUsed, controller, pci),
    value: { driver: 'virtio-scsi-pci', properties: { id: `scsi${index}`, num_queues: '1' } },
  };
}

function readSata(controller: Controller, drives: readonly DriveAddress[]): Unplaced<Device> {
  // QEMU counts the ports of all controllers for default serial numbers (QM00001), so the earlier ones must stay.
  const isUsed = drives.some((drive) => drive.type === 'sata' && drive.controller >= controller.index);
  return {
    pci: omitUnless(isUsed, controller, controllerDevice(controller, 'conventional')),
    value: { driver: 'ahci', properties: { id: `sata${controller.index}` } },
  };
}

function readVirtioSerial(controller: Controller, used: readonly SerialPort[]): Unplaced<Device> {
  const { element, declaration, index } = controller;
  const numbers = used.filter((port) => port.controller === index).map(({ number }) => number);
  const isUsed = numbers.length > 0;
  // Each port adds two queues to every checkpoint.
  const ports = Math.max(0, ...numbers) + 1;
  if (isUsed && numberAttribute(declaration, 'ports', [1, 511]) !== ports)
    element.adapt('virtio-serial-ports', [], `${ports} ports`);
  const pci: PciDevice = declaration
    ? readVirtioDevice(declaration, declaration.choice('model', VIRTIO_MODELS))
    : { ...controllerDevice(controller, 'express'), virtio: 'virtio' };
  return {
    pci: omitUnless(isUsed, controller, pci),
    value: {
      driver: 'virtio-serial-pci',
      properties: { id: `virtio-serial${index}`, max_ports: String(ports) },
    },
  };
}

/** Returns undefined if the controller needs no PCI slot. */
export function readController(
  controller: Controller,
  { isQ35 }: Platform,
  drives: readonly DriveAddress[],
  serialPorts: readonly SerialPort[],
): Unplaced<Device> | undefined {
  const { type, index, declaration } = controller;
  const isInChipset = index === 0 && type === (isQ35 ? 'sata' : 'ide');
  if (isInChipset) declaration?.skipRest();
  else if (type === 'scsi') return readScsi(controller, drives);
  else if (type === 'sata') return readSata(controller, drives);
  else if (type === 'virtio-serial') return readVirtioSerial(controller, serialPorts);
  else declaration?.omit('unused-controller', ['type']);
  return undefined;
}
