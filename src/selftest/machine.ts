// The machine of the selftest. It has a domain's hardware, but none of its files, networks, secrets or host settings.
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { AgentError } from '../common/error.js';
import { TPM_FILE_BYTES } from '../config/tpm-file.js';
import { parseDomain, requireVm } from '../domain/read-domain.js';
import type { Attachment, Disk, NetworkInterface, Vm } from '../domain/vm.js';
import { hostProbes } from '../host/probes.js';
import { chipsetOf } from '../resolve/machine.js';
import { resolveForImport } from '../resolve/resolve-domain.js';

/** The reader requires a boot source and an interface. The test uses neither. The memory size only selects the tracker. */
const DEFAULT_DOMAIN = `<domain type='kvm'>
  <name>selftest</name>
  <memory unit='GiB'>4</memory>
  <vcpu>3</vcpu>
  <os><type arch='x86_64' machine='q35'>hvm</type><kernel>/unused</kernel></os>
  <features><acpi/></features>
  <cpu mode='host-model'/>
  <devices>
    <interface type='bridge'><source bridge='br0'/><model type='virtio'/></interface>
    <video><model type='vga'/></video>
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
  </devices>
</domain>`;

/** The engine's limits; see native/src/limits.rs. */
const INTERFACES_MAX = 8;
const DISKS_MAX = 16;
const DISK_BYTES = 1 << 20;
const NVRAM_BYTES = 128 << 10;
/** q35 and libvirt reserve the slots above. */
const LAST_SLOT = 0x1c;
const QUEUE_PIT_TICKS = ['-global', 'kvm-pit.lost_tick_policy=delay'];

/** The newest q35 machine and the best CPU model of this host's QEMU. @throws AgentError */
export async function defaultVm(): Promise<Vm> {
  const name = "the selftest's domain";
  const choices = { allowed: {}, bridges: [], drop: [] };
  const report = await resolveForImport(parseDomain(DEFAULT_DOMAIN, name), choices, hostProbes());
  const [refusal] = report.refusals;
  if (refusal) {
    const message = `failed to define the default machine (${refusal.text}): correct that, or give a VM's domain XML as FILE`;
    throw new AgentError('missing-requirement', message);
  }
  return { ...requireVm(report, name), interfaces: [] };
}

export type Size = Pick<Vm, 'memory_mib' | 'vcpus'>;
/** What the test guest needs. */
export const SMALLEST: Size = { memory_mib: 32, vcpus: 3 };

/** The domain's size, unless the test guest needs more. */
export function sizeLike({ memory_mib, vcpus }: Size): Size {
  return { memory_mib: Math.max(memory_mib, SMALLEST.memory_mib), vcpus: Math.max(vcpus, SMALLEST.vcpus) };
}

export interface TestMachine {
  readonly vm: Vm;
  /** The size of each blank image that the caller must create, by path. The engine creates the guest's own files. */
  readonly blanks: ReadonlyMap<string, number>;
}

/** The two highest slots that no device names. QEMU fills the slots without an address from below. */
function freeSlots({
  devices,
  interfaces,
  disks,
  rng,
  video,
  qemu_arguments,
}: Vm): [nic: number, disk: number] {
  const text = JSON.stringify([devices, interfaces, disks, rng, video, qemu_arguments]);
  const used = [...text.matchAll(/\baddr(?:":"|=)(?:0x)?([\da-f]+)/gi)].map(([, slot = '']) =>
    Number.parseInt(slot, 16),
  );
  const slots = Array.from({ length: LAST_SLOT - 1 }, (_, index) => LAST_SLOT - index);
  const [nic, disk] = slots.filter((slot) => !used.includes(slot));
  if (nic === undefined || disk === undefined)
    throw new AgentError('bad-config', 'the domain leaves no two PCI slots for the test: remove a device');
  return [nic, disk];
}

function attachmentOf({ virtio, properties }: Attachment): Attachment {
  return { ...(virtio && { virtio }), ...(properties && { properties }) };
}

/**
 * Gives the guest of native/selftest-guest its firmware, its NIC and its disk. The domain's own devices stay idle. All
 * files are in `folder`. Pure, apart from the UUID.
 *
 * @throws AgentError bad-config
 */
export function testMachine(domain: Vm, folder: string, size: Size = SMALLEST): TestMachine {
  const bus = chipsetOf(domain.machine) === 'q35' ? 'pcie.0' : 'pci.0';
  const at = (slot: number): Attachment => ({
    virtio: 'legacy',
    properties: { bus, addr: `0x${slot.toString(16)}` },
  });
  const [nicSlot, diskSlot] = freeSlots(domain);
  const blanks = new Map<string, number>();
  const blank = (name: string, bytes: number): string => {
    blanks.set(join(folder, name), bytes);
    return join(folder, name);
  };
  const nvram = domain.nvram && { path: blank('nvram', NVRAM_BYTES), template: undefined };
  const tpm = domain.tpm && { model: domain.tpm.model, path: blank('tpm', TPM_FILE_BYTES) };
  const idleDisks = domain.disks.slice(0, DISKS_MAX - 1 - blanks.size).map((disk, index): Disk => ({
    ...{ name: disk.name, read_only: disk.read_only, serial: disk.serial, boot_order: undefined },
    ...(disk.bus && { bus: disk.bus }),
    ...attachmentOf(disk),
    source: { kind: 'local', path: blank(`idle-${index}.raw`, DISK_BYTES) },
    format: 'raw',
  }));
  const disk: Disk = {
    // The engine requires a boot device. No other device has this index.
    ...{ name: 'selftest', read_only: false, serial: undefined, boot_order: 0xffff, ...at(diskSlot) },
    source: { kind: 'local', path: join(folder, 'disk.raw') },
    format: 'raw',
  };
  const macOf = (number: number) => `02:6b:00:00:00:0${number}`;
  const interfaces: NetworkInterface[] = [
    { model: 'virtio', mac: macOf(0), bridge: 'br0', tap: undefined, ...at(nicSlot) },
    ...domain.interfaces.slice(0, INTERFACES_MAX - 1).map((nic, index) => ({
      ...{ model: nic.model, mac: macOf(index + 1), tap: undefined, ...attachmentOf(nic) },
      ...(nic.mtu !== undefined && { mtu: nic.mtu }),
    })),
  ];
  const { accel, emulator, machine, cpu, required_cpu_features, hpet, rng, video, devices, options } = domain;
  // With the policy `discard`, a busy host would lose ticks that the test counts. QEMU uses the last value of a property.
  const setsTickPolicy = JSON.stringify([options, domain.qemu_arguments]).includes('kvm-pit');
  const qemu_arguments = [...domain.qemu_arguments, ...(setsTickPolicy ? QUEUE_PIT_TICKS : [])];
  const vm: Vm = {
    ...{ accel, emulator, machine, cpu, hpet, rng, video, devices, options },
    ...(required_cpu_features && { required_cpu_features }),
    ...{ on_watchdog: domain.on_watchdog, on_crash: domain.on_crash, qemu_arguments },
    ...{ name: 'selftest', uuid: randomUUID(), ...size },
    ...{ max_vcpus: undefined, topology: undefined, console_log: undefined, vnc: undefined },
    ...{ firmware: join(folder, 'firmware.bin'), kernel: undefined, initrd: undefined, cmdline: '' },
    nvram: nvram && { ...nvram, format: 'raw' },
    ...(tpm && { tpm: { ...tpm, libvirt_directory: folder } }),
    interfaces,
    disks: [disk, ...idleDisks],
    cdroms: domain.cdroms.map((cdrom) => ({ ...cdrom, medium: undefined, format: 'raw' })),
    guest_agent: domain.guest_agent && { ...domain.guest_agent, socket: undefined },
  };
  return { vm, blanks };
}
