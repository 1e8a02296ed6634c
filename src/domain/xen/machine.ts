// The settings of a Xen domain outside <devices>. Xen provides the CPU, the timers and the ACPI tables, so QEMU's
// options for them have no counterpart.
import type { ElementReader } from '../element-reader.js';
import { readAction } from '../machine/lifecycle.js';
import { readKernel } from '../machine/os.js';
import { matching, numberAttribute, wholeNumber, YES_NO } from '../values.js';
import { CRASH_ACTIONS, type Vm, type XenSettings } from '../vm.js';

/** libvirt's `xenfv` has no version. Both nodes need the same devices, and every supported QEMU has this type. */
const XENFV = 'pc-i440fx-7.2';
const VCPUS_MAX = 64;
/** HVM_MAX_VCPUS in xen/include/public/hvm/hvm_info_table.h. */
const POSSIBLE_MAX = 128;
const TSC_MODES = { auto: 'default', native: 'native', emulate: 'always_emulate' } as const;

function omitAll(
  parent: ElementReader | undefined,
  names: string,
  feature: 'no-effect' | 'xen-setting',
): void {
  for (const name of names.split(' ')) for (const one of parent?.children(name) ?? []) one.omit(feature);
}

function readMachineType(os: ElementReader | undefined): string {
  const type = os?.requiredChild('type', "<type arch='x86_64' machine='xenfv'>hvm</type>");
  if (!type) return XENFV;
  // Xen runs 32-bit and 64-bit guests on the same machine.
  type.choice('arch', ['x86_64', 'i686']);
  matching(type, type.text(), /^hvm$/, 'hvm');
  const machine = matching(
    type,
    type.attribute('machine'),
    /^(xenfv|pc-i440fx-\d{1,2}\.\d)$/,
    "machine='xenfv'",
  );
  return machine === undefined || machine === 'xenfv' ? XENFV : machine;
}

/** libvirt passes no other loader than OVMF to Xen. */
function checkFirmware(os: ElementReader | undefined): void {
  const loader = os?.child('loader');
  const isEfi = os?.choice('firmware', ['bios', 'efi']) === 'efi';
  if (loader?.attribute('type') === 'pflash') loader.refuse('xen-uefi', ['type']);
  else if (isEfi) os.refuse('xen-uefi', ['firmware']);
  else if (loader && !/^$|\/hvmloader$/.test(loader.text())) loader.adapt('no-effect');
  for (const element of [loader, os?.child('nvram')]) element?.skipRest();
}

export function readXenOs(
  os: ElementReader | undefined,
  hasDrive: boolean,
): Pick<Vm, 'machine' | 'kernel' | 'initrd' | 'cmdline'> {
  checkFirmware(os);
  omitAll(os, 'bootmenu bios smbios', 'no-effect');
  // Old configuration files name the firmware as the kernel, and xl ignores that.
  const kernel = os?.child('kernel');
  if (kernel && /(^|\/)hvmloader$/.test(kernel.text())) kernel.hide();
  return { machine: readMachineType(os), ...readKernel(os, hasDrive) };
}

export function readXenVcpus(domain: ElementReader): number {
  domain.child('cpu')?.omit('xen-cpu', ['mode']);
  const vcpu = domain.child('vcpu');
  if (!vcpu) return 1;
  if (vcpu.attribute('placement') === 'auto' || vcpu.attribute('cpuset') !== undefined)
    vcpu.adapt('xen-setting', ['placement', 'cpuset']);
  const limit = vcpu.attribute('current') === undefined ? VCPUS_MAX : POSSIBLE_MAX;
  const possible = wholeNumber(vcpu, vcpu.text(), 'the number', [1, limit]) ?? 1;
  const online = numberAttribute(vcpu, 'current', [1, Math.min(possible, VCPUS_MAX)]) ?? possible;
  if (online < possible) vcpu.adapt('hotplug', ['current']);
  return online;
}

export function readXenFeatures(domain: ElementReader): void {
  const features = domain.child('features');
  if (!features?.child('acpi')) (features ?? domain).adapt('xen-setting', [], 'ACPI stays on');
  features?.child('apic')?.skipRest();
  omitAll(features, 'viridian hyperv hap', 'xen-setting');
  omitAll(features, 'xen', 'no-effect');
  omitAll(domain, 'cputune numatune memoryBacking', 'xen-setting');
  omitAll(domain, 'sysinfo pm', 'no-effect');
  for (const name of ['qemu:commandline', 'xen:commandline'])
    for (const one of domain.children(name)) {
      one.refuse('xen-device');
      one.skipRest();
    }
}

export function readXenClock(
  clock: ElementReader | undefined,
): Pick<Vm, 'hpet'> & Pick<XenSettings, 'tsc_mode'> {
  const offset = clock?.choice('offset', ['utc', 'localtime', 'variable', 'timezone']);
  const basis = clock?.choice('basis', ['utc', 'localtime']);
  const isAdjusted = !['0', 'reset', undefined].includes(clock?.attribute('adjustment'));
  if (offset === 'localtime' || offset === 'timezone' || basis === 'localtime' || isAdjusted)
    clock?.adapt('xen-clock', ['offset', 'basis', 'adjustment']);
  clock?.attribute('timezone');
  let hpet = true;
  let tsc_mode: XenSettings['tsc_mode'] = 'default';
  for (const timer of clock?.children('timer') ?? []) {
    const name = timer.required('name', 'tsc');
    const isPresent = timer.choice('present', YES_NO) !== 'no';
    if (name === 'hpet') hpet = isPresent;
    else if (name !== 'tsc') timer.omit('no-effect', ['name']);
    else {
      const mode = timer.choice('mode', ['auto', 'native', 'emulate', 'paravirt', 'smpsafe']) ?? 'auto';
      if (mode === 'paravirt' || mode === 'smpsafe') timer.adapt('xen-setting', ['name', 'mode']);
      else tsc_mode = TSC_MODES[mode];
    }
  }
  return { hpet, tsc_mode };
}

/** Xen reports a crash without a panic device. */
export function readXenCrashAction(domain: ElementReader): Vm['on_crash'] {
  readAction(domain.child('on_poweroff'), ['destroy']);
  readAction(domain.child('on_reboot'), ['restart']);
  return readAction(domain.child('on_crash'), CRASH_ACTIONS);
}
