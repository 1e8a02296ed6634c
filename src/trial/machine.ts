// The machine of a trial VM. It has the original's hardware, but none of its back ends or host settings. Pure.
//
// Each setting is copied by name, so that a new setting of `Vm` does not reach the trial VM unnoticed.
import { join } from 'node:path';
import type { Attachment, Disk, NetworkInterface, Vm } from '../domain/vm.js';

/** The display's address in the trial VM's network namespace. */
export const DISPLAY = { address: '127.0.0.1', port: 5900 } as const;

export interface TrialIdentity {
  readonly name: string;
  readonly uuid: string;
  /** One for each interface. An interface without one keeps its address. */
  readonly macs: readonly string[];
}

export function trialImage(folder: string, disk: string): string {
  return join(folder, `${disk}.img`);
}

function attachmentOf({ virtio, properties }: Attachment): Attachment {
  return { ...(virtio && { virtio }), ...(properties && { properties }) };
}

function trialDisk(disk: Disk, folder: string): Disk {
  const { name, bus, io_limits, read_only, serial, boot_order } = disk;
  return {
    ...{ name, read_only, serial, boot_order },
    ...(bus && { bus }),
    ...(io_limits && { io_limits }),
    ...attachmentOf(disk),
    source: { kind: 'local', path: trialImage(folder, name) },
    format: 'raw',
  };
}

function trialInterface(nic: NetworkInterface, number: number, mac: string = nic.mac): NetworkInterface {
  const { model, mtu } = nic;
  return { model, mac, tap: `tap${number}`, ...(mtu !== undefined && { mtu }), ...attachmentOf(nic) };
}

/**
 * @param stored the disks of the backup. The trial VM lacks all others.
 * @param folder holds all files that the trial VM writes
 */
export function trialMachine(
  original: Vm,
  { name, uuid, macs }: TrialIdentity,
  stored: readonly string[],
  folder: string,
): Vm {
  const { accel, emulator, machine, memory_mib, vcpus, max_vcpus, topology, cpu, hpet } = original;
  const { firmware, firmware_format, kernel, initrd, cmdline, nvram, tpm } = original;
  const { required_cpu_features, rtc_timezone, rng, video, guest_agent, on_watchdog, on_crash } = original;
  const { devices, options, qemu_arguments } = original;
  return {
    ...{ name, uuid, accel, emulator, machine, memory_mib, vcpus, max_vcpus, topology, cpu, hpet },
    ...{ firmware, kernel, initrd, cmdline, rng, video, on_watchdog, on_crash },
    ...{ devices, options, qemu_arguments },
    ...(required_cpu_features && { required_cpu_features }),
    ...(rtc_timezone !== undefined && { rtc_timezone }),
    ...(firmware_format && { firmware_format }),
    nvram: nvram && { path: trialImage(folder, 'nvram'), template: nvram.template, format: 'raw' },
    ...(tpm && {
      tpm: { model: tpm.model, path: trialImage(folder, 'tpm'), libvirt_directory: join(folder, 'swtpm') },
    }),
    disks: original.disks.filter((disk) => stored.includes(disk.name)).map((disk) => trialDisk(disk, folder)),
    // An open image would keep the cluster from unmounting its file system.
    cdroms: original.cdroms.map((cdrom) => ({ ...cdrom, medium: undefined, format: 'raw' })),
    interfaces: original.interfaces.map((nic, number) => trialInterface(nic, number, macs[number])),
    console_log: undefined,
    vnc: video && DISPLAY,
    guest_agent: guest_agent && { properties: guest_agent.properties, socket: undefined },
  };
}
