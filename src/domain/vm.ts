import type { DiskFormat, DiskStorage } from './disk-source.js';
import type { Port } from './port.js';

export const NIC_MODELS = ['virtio', 'e1000', 'e1000e', 'rtl8139', 'pcnet'] as const;
export const TSC_MODES = ['default', 'native', 'always_emulate'] as const;
export const TPM_MODELS = ['tpm-crb', 'tpm-tis'] as const;
export const WATCHDOG_ACTIONS = ['reset', 'shutdown', 'poweroff', 'pause', 'inject-nmi', 'none'] as const;
export const CRASH_ACTIONS = ['destroy', 'restart', 'preserve'] as const;
export const IO_DIRECTIONS = ['total', 'read', 'write'] as const;
export const IO_UNITS = ['bytes', 'iops'] as const;
export const NUMA_MODES = ['strict', 'preferred', 'interleave'] as const;
export const SCHEDULERS = ['batch', 'idle', 'fifo', 'rr'] as const;

/** The virtual machine that a domain XML defines. `check-config --json` prints it, so field names are public. */
export interface Vm {
  readonly name: string;
  readonly uuid: string;
  readonly memory_mib: number;
  /** `auto` uses KVM where it works, and TCG elsewhere. */
  readonly accel: 'auto' | 'tcg' | 'xen';
  /** Present exactly for a Xen domain. */
  readonly xen?: XenSettings;
  /** The QEMU executable, if the XML names one. */
  readonly emulator: string | undefined;
  readonly machine: string;
  /** The number of online vCPUs. */
  readonly vcpus: number;
  /** The number of possible vCPUs, if it exceeds `vcpus`. */
  readonly max_vcpus: number | undefined;
  readonly topology: Topology | undefined;
  /** The value of QEMU's -cpu option. */
  readonly cpu: string;
  /** Features in `cpu` that the host must provide under KVM. Absent if there are none. */
  readonly required_cpu_features?: readonly string[];
  readonly hpet: boolean;
  /** The value of TZ for the real-time clock. Absent if the clock starts at UTC or at the host's local time. */
  readonly rtc_timezone?: string;
  /** The read-only firmware image. The default is SeaBIOS. */
  readonly firmware: string | undefined;
  /** Absent for a raw image. */
  readonly firmware_format?: 'qcow2';
  readonly nvram: Nvram | undefined;
  /** Absent if the guest has none. */
  readonly tpm?: Tpm;
  /** Without a kernel, the guest boots from its drives. */
  readonly kernel: string | undefined;
  readonly initrd: string | undefined;
  readonly cmdline: string;
  /** The log file of the serial console, if the XML names one. */
  readonly console_log: string | undefined;
  readonly interfaces: readonly NetworkInterface[];
  /** Grouped by bus and sorted by name. */
  readonly disks: readonly Disk[];
  readonly cdroms: readonly Cdrom[];
  readonly rng: Rng | undefined;
  /** A standard VGA adapter. */
  readonly video: ({ readonly memory_mib: number } & Pick<Attachment, 'properties'>) | undefined;
  /** The VNC listener on the primary. */
  readonly vnc: Vnc | undefined;
  readonly guest_agent: GuestAgent | undefined;
  /** Defined if the guest has a watchdog. */
  readonly on_watchdog: (typeof WATCHDOG_ACTIONS)[number] | undefined;
  /** Defined if the guest has a panic device, or runs on Xen. */
  readonly on_crash: (typeof CRASH_ACTIONS)[number] | undefined;
  /** Devices without a back end, in creation order. */
  readonly devices: readonly Device[];
  readonly options: readonly QemuOption[];
  /** The arguments of <qemu:commandline>. */
  readonly qemu_arguments: readonly string[];
  /** Absent if the domain has none. */
  readonly host_tuning?: HostTuning;
}

export interface XenSettings {
  /** The guest has Xen's platform device, and a PV device for each interface and each IDE disk. */
  readonly pv_devices: boolean;
  /** As in xl.cfg(5). */
  readonly tsc_mode: (typeof TSC_MODES)[number];
}

/** Settings that the guest does not see. They may differ between the nodes. */
export interface HostTuning {
  /** One entry for each online vCPU. */
  readonly vcpus: ThreadTuning[];
  /** QEMU's other threads. */
  readonly emulator: ThreadTuning;
  /** The weight of the VM's systemd scope. */
  readonly cpu_shares?: number;
  readonly locks_memory: boolean;
  /** The host's NUMA nodes that hold guest RAM. */
  readonly numa?: { readonly mode: (typeof NUMA_MODES)[number]; readonly nodes: number[] };
  readonly omits_ram_from_dumps?: true;
}

export interface ThreadTuning {
  /** The host CPUs on which the thread may run. */
  readonly cpus?: number[];
  readonly scheduler?: { readonly policy: (typeof SCHEDULERS)[number]; readonly priority: number };
}

/** QEMU properties by name. The engine escapes the values. */
export type Properties = Readonly<Record<string, string>>;

export type Virtio = 'legacy' | 'transitional' | 'modern';

/** How a device is connected. Without these fields, QEMU picks the slot and virtio is legacy. */
export interface Attachment {
  readonly virtio?: Virtio;
  readonly properties?: Properties;
}

export interface Device extends Attachment {
  readonly driver: string;
  readonly properties: Properties;
}

export interface QemuOption {
  readonly name: 'machine' | 'global' | 'rtc' | 'smbios' | 'boot' | 'action';
  readonly properties: Properties;
}

export interface Topology {
  readonly sockets: number;
  readonly dies: number;
  readonly cores: number;
  readonly threads: number;
}

/** The UEFI variable store. */
export interface Nvram {
  readonly path: string;
  readonly template: string | undefined;
  readonly format: DiskFormat;
}

/** An emulated TPM 2.0. */
export interface Tpm {
  readonly model: (typeof TPM_MODELS)[number];
  /** The TPM state file. */
  readonly path: string;
  /** Where libvirt keeps the state. Kemari imports it until the guest has run from the file. */
  readonly libvirt_directory: string;
  /** The default locations, if <source> replaces them. */
  readonly defaults?: Pick<Tpm, 'path' | 'libvirt_directory'>;
}

export interface NetworkInterface extends Attachment {
  readonly mac: string;
  /** Absent for macvtap. */
  readonly bridge?: string;
  /** Absent for a plain port of a Linux bridge. */
  readonly port?: Port;
  /** The name of the TAP device, if the XML names one. */
  readonly tap: string | undefined;
  /** `netfront` is Xen's PV interface. */
  readonly model: (typeof NIC_MODELS)[number] | 'netfront';
  readonly mtu?: number;
}

export interface Disk extends Attachment, DiskStorage {
  /** The target name, such as vda. */
  readonly name: string;
  /** Absent for virtio. */
  readonly bus?: 'scsi' | 'sata' | 'ide' | 'usb' | 'xen';
  readonly io_limits?: IoLimits;
  readonly read_only: boolean;
  readonly serial: string | undefined;
  /** The failed requests that pause the guest. Absent if the guest receives all errors. */
  readonly error_policy?: { readonly stop_on_read: boolean; readonly stop_on_write: boolean };
  /** Absent if the guest's discards reach the storage. */
  readonly ignores_discards?: true;
  /** The firmware tries the lowest number first. */
  readonly boot_order: number | undefined;
}

export interface IoLimits {
  readonly rates: IoRate[];
  /** A larger request counts as several operations. */
  readonly operation_bytes: number | undefined;
  /** The disks of a group share their limits. */
  readonly group: string | undefined;
}

export interface IoRate {
  readonly direction: (typeof IO_DIRECTIONS)[number];
  readonly unit: (typeof IO_UNITS)[number];
  readonly per_s: number;
  readonly burst?: { readonly per_s: number; readonly length_s: number };
}

export interface Vnc {
  readonly address: string;
  /** The default is the first free port from 5900. */
  readonly port: number | undefined;
  readonly has_password?: true;
  /** Returns the password. JSON and log output omit a function. */
  readonly password?: () => string;
  /** Unix time. */
  readonly password_expires_s?: number;
}

export interface Cdrom {
  readonly name: string;
  readonly bus: 'scsi' | 'sata' | 'ide';
  /** The path of the image. An empty drive has none. */
  readonly medium: string | undefined;
  readonly format: DiskFormat;
  readonly boot_order: number | undefined;
  readonly properties: Properties;
}

export interface Rng extends Attachment {
  readonly source: 'urandom' | 'random' | 'builtin';
  /** The guest gets at most this many bytes per period. */
  readonly rate: { readonly bytes: number; readonly period_ms: number } | undefined;
}

export interface GuestAgent {
  /** The host socket, if the user chose its path. */
  readonly socket: string | undefined;
  /** The properties of the virtserialport device. */
  readonly properties: Properties;
}
