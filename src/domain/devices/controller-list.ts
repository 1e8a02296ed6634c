// Lists the controllers of a domain in libvirt's order, including those that libvirt adds by itself.
import type { ElementReader } from '../element-reader.js';
import { numberAttribute, refuseDuplicates } from '../values.js';
import { CONTROLLER_INDEX_MAX } from './drive-address.js';

const TYPES = ['pci', 'usb', 'scsi', 'sata', 'ide', 'virtio-serial', 'fdc', 'ccid', 'nvme'] as const;

export interface ControllerReference {
  /** The <controller>, or the device that needs the controller. */
  readonly element: ElementReader;
  readonly type: (typeof TYPES)[number];
  readonly index: number;
}

export interface Controller extends ControllerReference {
  /** Undefined for an implicit controller. */
  readonly declaration: ElementReader | undefined;
}

/** A UHCI companion shares the index of its EHCI controller. */
export function isCompanion(declaration: ElementReader | undefined): boolean {
  return declaration?.attribute('type') === 'usb' && declaration.child('master') !== undefined;
}

function defaultIndex(
  element: ElementReader,
  type: Controller['type'],
  others: readonly { type: string; index: number | undefined }[],
): number {
  const model = element.attribute('model') ?? '';
  if (model.endsWith('-root')) return 0;
  let index = type === 'pci' ? 1 : 0;
  while (others.some((other) => other.type === type && other.index === index)) index += 1;
  return index;
}

function readDeclared(devices: ElementReader): Controller[] {
  const found = devices.children('controller').flatMap((element) => {
    const type = element.required('type', 'pci') && element.choice('type', TYPES);
    if (type) return [{ element, type, index: numberAttribute(element, 'index', [0, CONTROLLER_INDEX_MAX]) }];
    element.skipRest();
    return [];
  });
  let lastUsbIndex = 0;
  return found.map((one) => {
    one.index ??= isCompanion(one.element) ? lastUsbIndex : defaultIndex(one.element, one.type, found);
    if (one.type === 'usb') lastUsbIndex = one.index;
    return { ...one, index: one.index, declaration: one.element };
  });
}

function describe({ type, index, declaration }: Controller): string | undefined {
  const model = declaration?.attribute('model') ?? '';
  // These create no device, so they cannot conflict.
  if (model === 'none' || model.endsWith('-root')) return undefined;
  return `${isCompanion(declaration) ? model : type} controller index ${index}`;
}

/** Adds each needed controller that is missing, and those with lower indexes. */
export function listControllers(
  devices: ElementReader,
  needed: readonly ControllerReference[],
): Controller[] {
  const all = readDeclared(devices);
  refuseDuplicates(all, describe);
  for (const { element, type, index: last } of needed.toSorted(
    (one, other) => TYPES.indexOf(one.type) - TYPES.indexOf(other.type),
  ))
    for (let index = 0; index <= last; index += 1)
      if (!all.some((one) => one.type === type && one.index === index))
        all.push({ element, type, index, declaration: undefined });
  const rank = ({ type }: Controller): number => all.findIndex((other) => other.type === type);
  return all.toSorted(
    (one, other) =>
      rank(one) - rank(other) ||
      one.index - other.index ||
      Number(isCompanion(one.declaration)) - Number(isCompanion(other.declaration)),
  );
}
