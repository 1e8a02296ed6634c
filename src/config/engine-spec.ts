import { createHash } from 'node:crypto';
import { join } from 'node:path';
import * as v from 'valibot';
import type { ResourcePaths } from '../common/paths.js';
import { epochLimits, linkSettings, tuning, type Tuning } from '../common/tuning.js';
import type { Cdrom, Vm, Vnc } from '../domain/vm.js';
import { systemBios, videoBios } from '../host/bios.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { replicatedDisks, isAssumedShared } from './replicated-disks.js';
import { machineSpec, type MachineSpec } from './machine-spec.js';
import type { SyncEndpoints } from './sync-endpoints.js';
import { xenSpec, xenSpecOf } from './xen-spec.js';

const MIB = 1 << 20;
/** Microseconds. */
const MS = 1000;
/** The epoch limit of an idle guest, unless epoch_age is set. */
const IDLE_EPOCH_AGE_MS = 1000;

/** The engine's configuration (`kemari-engine --spec FILE`). The golden sample is test/contract/spec/engine.json. */
export const engineSpec = v.strictObject({
  version: v.literal(1),
  resource: v.string(),
  node: v.string(),
  ...linkSettings,
  runtime_dir: v.string(),
  control_socket: v.string(),
  supervisor: v.nullable(v.strictObject({ arguments: v.array(v.string()), log: v.string() })),
  preload: v.string(),
  xen: v.optional(xenSpec),
  machine: machineSpec,
  /** It is not part of the machine, which the peer receives. */
  vnc_password: v.optional(v.string()),
  tuning,
  limits: epochLimits,
});
export type EngineSpec = v.InferOutput<typeof engineSpec>;

/**
 * The name of an interface's TAP device, which is limited to 15 characters. A long resource name is hashed. So is the
 * name of each further interface, because a numeric suffix could collide with another resource.
 */
export function tapName(resource: string, number: number): string {
  const plain = `k${resource}`;
  if (number === 0 && /^[a-z0-9_-]{1,15}$/i.test(plain)) return plain;
  // No resource name has a slash.
  const hashed = number === 0 ? resource : `${resource}/${number}`;
  return `k${createHash('sha256').update(hashed).digest('hex').slice(0, 10)}`;
}

/** Serves qcow2 images, encrypted images and network sources to the engine. */
export const STORAGE_DAEMON = '/usr/bin/qemu-storage-daemon';

/** QEMU's executable on this host. */
export function qemuOf(vm: Vm): string {
  return vm.emulator ?? '/usr/bin/qemu-system-x86_64';
}

/** QEMU uses the same drive devices for SATA and IDE, and for SCSI and USB. */
const DRIVE_BUS = { scsi: 'scsi', usb: 'scsi', sata: 'ide', ide: 'ide', xen: 'xen' } as const;

function cdromOf({
  name,
  bus,
  medium,
  format,
  boot_order,
  properties,
}: Cdrom): NonNullable<MachineSpec['cdroms']>[number] {
  return {
    name,
    bus: DRIVE_BUS[bus],
    medium: medium ?? null,
    ...(format !== 'raw' && { format }),
    properties: { ...properties, ...(boot_order !== undefined && { bootindex: String(boot_order) }) },
  };
}

function vncOf({ address, port, has_password, password_expires_s }: Vnc): MachineSpec['vnc'] {
  return {
    address,
    port: port ?? null,
    ...(has_password && { has_password }),
    ...(password_expires_s !== undefined && { password_expires_s }),
  };
}

/** Unused optional fields are left out. */
function machineOf(vm: Vm, values: ParameterValues, paths: ResourcePaths): MachineSpec {
  const copied = replicatedDisks(vm, values);
  return {
    uuid: vm.uuid,
    qemu: qemuOf(vm),
    storage_daemon: STORAGE_DAEMON,
    type: vm.machine,
    cpu: vm.cpu,
    hpet: vm.hpet,
    accel: vm.accel,
    tracker: values.tracker,
    memory_mib: vm.memory_mib,
    vcpus: vm.vcpus,
    topology: vm.topology ?? null,
    firmware: vm.firmware ?? systemBios(),
    kernel: vm.kernel ?? null,
    initrd: vm.initrd ?? null,
    cmdline: vm.cmdline,
    console_log: vm.console_log ?? paths.console_log,
    interfaces: vm.interfaces.map(({ tap, ...nic }, number) => ({
      ...nic,
      tap: tap ?? tapName(paths.resource, number),
    })),
    disks: vm.disks.map(({ name, bus, serial, boot_order, ...disk }) => ({
      name,
      ...disk,
      ...(bus && { bus: DRIVE_BUS[bus] }),
      serial: serial ?? null,
      boot_order: boot_order ?? null,
      marks: copied.has(name) ? join(paths.state_dir, `${name}.marks`) : null,
      assumed_shared: isAssumedShared(name, values),
    })),
    rng: vm.rng ? { ...vm.rng, rate: vm.rng.rate ?? null } : null,
    video: vm.video ? { ...vm.video, firmware: videoBios() } : null,
    vnc: vm.vnc ? vncOf(vm.vnc) : null,
    qemu_arguments: [...vm.qemu_arguments],
    ...(vm.rtc_timezone !== undefined && { rtc_timezone: vm.rtc_timezone }),
    ...(vm.firmware_format && { firmware_format: vm.firmware_format }),
    ...(vm.required_cpu_features && { required_cpu_features: [...vm.required_cpu_features] }),
    ...(vm.max_vcpus !== undefined && { max_vcpus: vm.max_vcpus }),
    ...(vm.cdroms.length > 0 && { cdroms: vm.cdroms.map(cdromOf), media_record: paths.media_record }),
    ...(vm.devices.length > 0 && { devices: [...vm.devices] }),
    ...(vm.options.length > 0 && { options: [...vm.options] }),
    ...(vm.guest_agent && {
      guest_agent: {
        ...vm.guest_agent,
        socket: vm.guest_agent.socket ?? join(paths.run_dir, 'guest-agent.sock'),
      },
    }),
    ...(vm.on_watchdog && { on_watchdog: vm.on_watchdog }),
    ...(vm.on_crash && { on_crash: vm.on_crash }),
    // Xen has only one tracker.
    ...(vm.xen && { xen: vm.xen, tracker: 'auto' as const }),
    ...(vm.host_tuning && { host_tuning: vm.host_tuning }),
  };
}

export interface Description {
  readonly vm: Vm;
  readonly values: ParameterValues;
  readonly node: string;
  readonly ends: SyncEndpoints;
  /** The supervisor's command. */
  readonly supervisor: readonly string[];
}

export function translate(
  { vm, values, node, ends, supervisor }: Description,
  paths: ResourcePaths,
  libraryDir: string,
): EngineSpec {
  return {
    version: 1,
    resource: paths.resource,
    node,
    listen: ends.listen,
    peers: [...ends.peers],
    transport: transportOf(values),
    ...(values.rdma && { rdma: true }),
    runtime_dir: paths.run_dir,
    control_socket: paths.engine_socket,
    supervisor: { arguments: [...supervisor], log: paths.log },
    preload: join(libraryDir, 'libkemari_qemu.so'),
    ...(vm.xen && { xen: xenSpecOf(paths.resource, node, libraryDir) }),
    machine: machineOf(vm, values, paths),
    ...(vm.vnc?.password && { vnc_password: vm.vnc.password() }),
    tuning: tuningOf(values),
    limits: limitsOf(values),
  };
}

export function transportOf({ transport, key }: ParameterValues): EngineSpec['transport'] {
  return transport === 'tls' ? { kind: 'tls', key } : { kind: 'plain' };
}

export function limitsOf(values: ParameterValues): EngineSpec['limits'] {
  return {
    max_epoch_age_ms: values.epoch_age / MS,
    ...(!values.has_epoch_age && { idle_epoch_age_ms: IDLE_EPOCH_AGE_MS }),
    max_epoch_bytes: values.epoch_mib * MIB,
    hold_bytes: values.hold_mib * MIB,
    ack_timeout_ms: values.ack_timeout / MS,
    time_catch_up_max_ms: values.time_catch_up / MS,
    wake_latency_us: values.wake_latency,
  };
}

export function tuningOf(values: ParameterValues): Tuning {
  return {
    sync_mode: values.sync_mode,
    commit: values.commit,
    interval_ms: values.interval / MS,
    latency_budget_ms: values.latency_budget / MS,
    paused_max_percent: values.paused_max,
    compression: values.compression,
    freeze_timeout_ms: values.freeze_timeout / MS,
    flush: values.flush,
    resync_mib_per_s: values.resync_rate,
    ...(!values.references && { references: false }),
  };
}
