import type { Element } from '../common/xml.js';
import { isBasicDomain } from './basic-domain.js';
import { hardwareVersionOf, type HardwareVersion } from './hardware-version.js';
import { bridgeOptions } from './network-name.js';

/** Facts about the whole domain that decide how single elements are translated. */
export interface Platform {
  /** In lower case, and not validated. */
  readonly uuid: string;
  /** Otherwise the chipset is i440FX. */
  readonly isQ35: boolean;
  readonly isXen: boolean;
  readonly isWindows: boolean;
  /** The guest has neither UEFI nor a kernel from the host, so SeaBIOS reads its boot drive. */
  readonly bootsWithBios: boolean;
  /** See basic-domain.ts. */
  readonly isBasic: boolean;
  readonly hardwareVersion: HardwareVersion;
  /** The buses that devices in <qemu:commandline> use, such as pci.7. Their controllers are not omitted. */
  readonly busesInArguments: ReadonlySet<string>;
  /** See network-name.ts. */
  readonly bridgeOptions: readonly string[];
}

function childOf(element: Element | undefined, name: string): Element | undefined {
  return element?.children.find((child) => child.name === name);
}

/** virt-install records the operating system as a libosinfo id. */
function namesWindows({ attributes, children }: Element): boolean {
  return (attributes.get('id') ?? '').startsWith('http://microsoft.com/win') || children.some(namesWindows);
}

function busesOf(commandLine: Element | undefined): string[] {
  const values = (commandLine?.children ?? []).map(({ attributes }) => attributes.get('value') ?? '');
  const buses = values.flatMap(
    (value) => /,bus=([^,]+)/.exec(value)?.[1] ?? (/^(driver=)?usb-(?!ehci)/.test(value) ? 'usb.0' : []),
  );
  // The arguments may create their own USB controller.
  return values.some((value) => /^[^,]*hci\b/.test(value)) ? buses.filter((bus) => bus !== 'usb.0') : buses;
}

function bootsWithBios(os: Element | undefined): boolean {
  const isUefi =
    os?.attributes.get('firmware') === 'efi' || childOf(os, 'loader')?.attributes.get('type') === 'pflash';
  return !isUefi && !childOf(os, 'kernel');
}

export function isXenDomain({ attributes }: Element): boolean {
  return attributes.get('type') === 'xen';
}

/** Why Kemari cannot run this kind of guest, whatever its devices are. A 32-bit x86 guest also runs on x86-64. */
export function foreignKindOf(root: Element): 'architecture' | 'xen-guest-type' | undefined {
  const type = childOf(childOf(root, 'os'), 'type');
  const arch = type?.attributes.get('arch') ?? '';
  if (/^(aarch64|arm|ppc|s390|riscv|mips|sparc|loongarch|alpha|m68k|sh4|parisc|hppa)/.test(arch))
    return 'architecture';
  return isXenDomain(root) && /^(linux|xen|xenpvh)$/.test(type?.text ?? '') ? 'xen-guest-type' : undefined;
}

export function platformOf(root: Element): Platform {
  const machine = childOf(childOf(root, 'os'), 'type')?.attributes.get('machine') ?? '';
  const metadata = childOf(root, 'metadata');
  const hasHyperv = childOf(childOf(root, 'features'), 'hyperv') !== undefined;
  return {
    uuid: childOf(root, 'uuid')?.text.toLowerCase() ?? '',
    isQ35: machine.includes('q35'),
    isXen: isXenDomain(root),
    isWindows: hasHyperv || (metadata !== undefined && namesWindows(metadata)),
    bootsWithBios: bootsWithBios(childOf(root, 'os')),
    isBasic: isBasicDomain(root),
    hardwareVersion: hardwareVersionOf(root),
    busesInArguments: new Set(busesOf(childOf(root, 'qemu:commandline'))),
    bridgeOptions: bridgeOptions(root),
  };
}
