import type { ElementReader } from '../element-reader.js';
import type { Platform } from '../platform.js';
import { matching, numberAttribute, pathText, properties, qemuName, singleLine, YES_NO } from '../values.js';
import type { QemuOption, Vm } from '../vm.js';

/** Distributions use versions such as rhel9.4.0 or jammy. */
const VERSIONED_MACHINE = /-\d+\.\d+$|^pc-(i440fx|q35)-./;
/** The unversioned names for which kemari import finds a version. */
const MACHINE_ALIAS = /^(pc|pc-i440fx|(pc-|ubuntu-)?q35|ubuntu|pc-[01]\.\d.*|rhel[56]\..*)$/;
const CMDLINE_MAX = 2048;
const TIMEOUT_MAX_MS = 65_535;

export type BootDevice = 'hd' | 'cdrom';

export function readMachineType(os: ElementReader | undefined): string | undefined {
  const type = os?.requiredChild('type', "<type arch='x86_64' machine='pc-q35-7.2'>hvm</type>");
  if (!type) return undefined;
  type.choice('arch', ['x86_64']);
  matching(type, type.text(), /^hvm$/, 'hvm');
  if (type.attribute('machine') === undefined) type.refuseMissing('machine-alias', 'the attribute machine');
  const machine = qemuName(type, type.attribute('machine'), 'pc-q35-7.2');
  if (machine !== undefined && (!VERSIONED_MACHINE.test(machine) || machine.startsWith('xen')))
    type.refuse(MACHINE_ALIAS.test(machine) ? 'machine-alias' : 'machine-type', ['machine']);
  return machine;
}

export function readKernel(
  os: ElementReader | undefined,
  hasDrive: boolean,
): Pick<Vm, 'kernel' | 'initrd' | 'cmdline'> {
  const kernel = hasDrive
    ? os?.child('kernel')
    : os?.requiredChild('kernel', '<kernel>FILE</kernel>, or a <disk> that the guest boots from');
  const initrd = os?.child('initrd');
  const cmdline = os?.child('cmdline');
  if (!kernel && hasDrive) initrd?.invalid('needs a <kernel>: add one, or remove <initrd>');
  if (!kernel) cmdline?.omit('no-effect');
  return {
    kernel: pathText(kernel),
    initrd: pathText(initrd),
    cmdline: (kernel && singleLine(cmdline, CMDLINE_MAX)) ?? '',
  };
}

/** Returns the kinds of drive in the boot order. devices/boot.ts reads the network entries. */
export function readBootDevices(os: ElementReader | undefined): BootDevice[] {
  return (os?.children('boot') ?? []).flatMap((boot) => {
    const device = boot.required('dev', 'hd') && boot.choice('dev', ['hd', 'cdrom', 'fd', 'network']);
    if (device === 'fd') boot.adapt('empty-drive', ['dev']);
    return device === 'hd' || device === 'cdrom' ? [device] : [];
  });
}

export function readBootOptions(os: ElementReader | undefined, { hardwareVersion }: Platform): QemuOption[] {
  const menu = os?.child('bootmenu');
  const timeout = numberAttribute(menu, 'timeout', [0, TIMEOUT_MAX_MS]);
  const bios = os?.child('bios');
  const boot = properties({
    // Otherwise the firmware goes on to drives outside the boot order, such as an installation CD.
    ...(hardwareVersion >= 3 && { strict: 'on' }),
    ...(menu?.choice('enable', YES_NO) === 'yes' && { menu: 'on', 'splash-time': timeout }),
    // -1 means no reboot, which is QEMU's default.
    ...(bios?.attribute('rebootTimeout') !== '-1' && {
      'reboot-timeout': numberAttribute(bios, 'rebootTimeout', [0, TIMEOUT_MAX_MS]),
    }),
  });
  const options: QemuOption[] = [];
  if (Object.keys(boot).length > 0) options.push({ name: 'boot', properties: boot });
  if (bios?.choice('useserial', YES_NO) === 'yes')
    options.push({ name: 'machine', properties: { graphics: 'off' } });
  return options;
}
