import { readDevices } from './devices/devices.js';
import { readTpm } from './devices/tpm.js';
import type { ElementReader } from './element-reader.js';
import { checkHardwareVersion } from './hardware-version.js';
import { readClock } from './machine/clock.js';
import { readCpu } from './machine/cpu.js';
import { readFeatures } from './machine/features.js';
import { readFirmware } from './machine/firmware.js';
import { readHostTuning } from './machine/host-tuning.js';
import { readLifecycle } from './machine/lifecycle.js';
import { readBootOptions, readKernel, readMachineType } from './machine/os.js';
import { mergeSettings } from './machine/settings.js';
import { readSmbios } from './machine/smbios.js';
import type { Platform } from './platform.js';
import { readQemuArguments } from './qemu-arguments.js';
import { matching, ON_OFF, singleLine, sizeMib } from './values.js';
import type { Vm } from './vm.js';

const MEMORY_LEAST_MIB = 16;
const MEMORY_MAX_MIB = 1024 * 1024;
const NAME_MAX = 255;
const DISKS_MAX = 16;
const LAYOUT_ENTRIES_MAX = 128;
const UUID = /^([0-9a-f]{8})-?([0-9a-f]{4})-?([0-9a-f]{4})-?([0-9a-f]{4})-?([0-9a-f]{12})$/i;

/** The name is only displayed. QEMU and the run-time files use the resource name. */
export function readName(domain: ElementReader): string | undefined {
  const element = domain.requiredChild('name', '<name>vm1</name>');
  if (element?.text() === '') element.invalid('is empty: write a name such as vm1');
  return singleLine(element, NAME_MAX);
}

export function readUuid(domain: ElementReader): string | undefined {
  const element = domain.child('uuid');
  if (!element) domain.refuseMissing('missing-uuid', '<uuid>');
  const uuid = element && matching(element, element.text(), UUID, 'a UUID (uuidgen prints one)');
  return uuid?.toLowerCase().replace(UUID, '$1-$2-$3-$4-$5');
}

export function readMemory(domain: ElementReader): number | undefined {
  const memory = domain.requiredChild('memory', "<memory unit='MiB'>2048</memory>");
  memory?.choice('dumpCore', ON_OFF);
  const mib = sizeMib(memory, [MEMORY_LEAST_MIB, MEMORY_MAX_MIB]);
  const current = domain.child('currentMemory');
  if ((sizeMib(current, [0, MEMORY_MAX_MIB]) ?? mib) !== mib && mib !== undefined) current?.adapt('balloon');
  return mib;
}

/** Applies the limits of native/src/limits.rs. */
export function checkLimits(
  element: ElementReader,
  { disks, nvram, tpm, cdroms, devices, options }: Vm,
): void {
  const stores = [...(nvram ? ['<nvram>'] : []), ...(tpm ? ['<tpm>'] : [])];
  const including = stores.length === 0 ? '' : ` including ${stores.join(' and ')}`;
  for (const [what, count, most] of [
    [`disks${including}`, disks.length + stores.length, DISKS_MAX],
    ['CD-ROM drives', cdroms.length, LAYOUT_ENTRIES_MAX],
    ['controllers and other devices', devices.length, LAYOUT_ENTRIES_MAX],
    ['machine options and OEM strings', options.length, LAYOUT_ENTRIES_MAX],
  ] as const)
    if (count > most) element.invalid(`has ${count} ${what}: a VM has at most ${most}`);
}

/** Reads <domain>. After a refusal, the result is undefined or holds placeholders. */
export function readRoot(
  domain: ElementReader,
  platform: Platform,
  allowsCommandLine: boolean,
): Vm | undefined {
  const type = domain.required('type', 'kvm') && domain.choice('type', ['kvm', 'qemu', 'xen']);
  const name = readName(domain);
  const os = domain.requiredChild('os', "<os> with <type arch='x86_64' machine='pc-q35-7.2'>hvm</type>");
  const devices = domain.requiredChild('devices', '<devices> with an <interface>');
  const commandLine = allowsCommandLine ? domain.child('qemu:commandline') : undefined;
  if (!allowsCommandLine)
    for (const element of domain.children('qemu:commandline'))
      element.refuseUnread('qemu-commandline', readQemuArguments);

  checkHardwareVersion(domain);
  const hardware = devices && readDevices(devices, platform, os);
  const firmware = readFirmware(os, platform);
  const clock = readClock(domain.child('clock'), platform);
  const lifecycle = readLifecycle(domain, platform);
  const settings = mergeSettings([
    hardware?.settings ?? {},
    readFeatures(domain, platform, firmware.isSecure),
    clock,
    lifecycle,
    { options: [...readBootOptions(os, platform), ...readSmbios(domain, os)] },
  ]);
  const machine = {
    name: name ?? '',
    uuid: readUuid(domain) ?? '',
    memory_mib: readMemory(domain) ?? 0,
    accel: type === 'kvm' ? ('auto' as const) : ('tcg' as const),
    ...readCpu(domain, platform, settings.cpuFlags),
    hpet: clock.hpet,
    ...(clock.timezone !== undefined && { rtc_timezone: clock.timezone }),
    machine: readMachineType(os) ?? '',
    firmware: firmware.image,
    ...(firmware.format && { firmware_format: firmware.format }),
    nvram: firmware.nvram,
    on_crash: devices?.children('panic').length ? lifecycle.onCrash : undefined,
    ...readKernel(os, devices?.children('disk').length !== 0),
    qemu_arguments: commandLine ? readQemuArguments(commandLine) : [],
  };
  const host_tuning = readHostTuning(domain, machine.vcpus);
  if (!hardware) return undefined;
  const tpm = readTpm(devices.child('tpm'), machine.uuid);
  const vm = {
    ...machine,
    ...hardware.vm,
    devices: settings.devices,
    options: settings.options,
    ...(tpm && { tpm }),
    ...(host_tuning && { host_tuning }),
  };
  checkLimits(devices, vm);
  return vm;
}
