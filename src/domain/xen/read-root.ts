// Reads <domain type='xen'>, as libvirt's libxl driver and `virsh domxml-from-native xen-xl` write it.
import type { ElementReader } from '../element-reader.js';
import { checkHardwareVersion } from '../hardware-version.js';
import type { Platform } from '../platform.js';
import { checkLimits, readMemory, readName, readUuid } from '../read-root.js';
import type { Vm } from '../vm.js';
import { readXenDevices } from './devices.js';
import { readXenClock, readXenCrashAction, readXenFeatures, readXenOs, readXenVcpus } from './machine.js';

/** Only the guest decides whether it uses PV drivers, so the XML rarely shows it. */
function noteKindOfGuest(domain: ElementReader, { cmdline }: Pick<Vm, 'cmdline'>): void {
  if (!cmdline.split(' ').includes('nopv')) domain.adapt('xen-pv-drivers', ['type']);
}

/** After a refusal, the result is undefined or holds placeholders. */
export function readXenRoot(domain: ElementReader, given: Platform): Vm | undefined {
  // No release has run a Xen domain with older hardware. Version 3 follows the defaults of QEMU domains.
  const platform: Platform = { ...given, isBasic: false, isQ35: false, hardwareVersion: 2 };
  domain.attribute('type');
  const name = readName(domain);
  const os = domain.requiredChild('os', "<os> with <type arch='x86_64' machine='xenfv'>hvm</type>");
  const devices = domain.requiredChild('devices', '<devices> with an <interface>');
  checkHardwareVersion(domain);
  readXenFeatures(domain);
  const { hpet, tsc_mode } = readXenClock(domain.child('clock'));
  const machine = {
    name: name ?? '',
    uuid: readUuid(domain) ?? '',
    memory_mib: readMemory(domain) ?? 0,
    accel: 'xen' as const,
    vcpus: readXenVcpus(domain),
    max_vcpus: undefined,
    topology: undefined,
    cpu: 'host',
    hpet,
    ...readXenOs(os, devices?.children('disk').length !== 0),
    firmware: undefined,
    nvram: undefined,
    on_crash: readXenCrashAction(domain),
    on_watchdog: undefined,
    options: [],
    qemu_arguments: [],
  };
  noteKindOfGuest(domain, machine);
  if (!devices) return undefined;
  const { pv_devices, ...hardware } = readXenDevices(devices, platform, os);
  const vm = { ...machine, ...hardware, xen: { pv_devices, tsc_mode } };
  checkLimits(devices, vm);
  return vm;
}
