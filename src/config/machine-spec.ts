// The `machine` part of engine.json. The agent decides the hardware, and the engine adds the back ends.
import * as v from 'valibot';
import { port } from '../domain/port.js';
import {
  CRASH_ACTIONS,
  NIC_MODELS,
  NUMA_MODES,
  SCHEDULERS,
  TPM_MODELS,
  TSC_MODES,
  WATCHDOG_ACTIONS,
} from '../domain/vm.js';
import { diskStorageSpec, ioLimitsSpec } from './storage-spec.js';

const properties = v.record(v.string(), v.string());
const virtio = v.optional(v.picklist(['legacy', 'transitional', 'modern']));
const attachment = { virtio, properties: v.optional(properties) };
const format = v.picklist(['raw', 'qcow2']);
const threadTuning = v.strictObject({
  cpus: v.optional(v.array(v.number())),
  scheduler: v.optional(v.strictObject({ policy: v.picklist(SCHEDULERS), priority: v.number() })),
});

export const machineSpec = v.strictObject({
  uuid: v.string(),
  qemu: v.string(),
  storage_daemon: v.string(),
  type: v.string(),
  cpu: v.string(),
  required_cpu_features: v.optional(v.array(v.string())),
  hpet: v.boolean(),
  rtc_timezone: v.optional(v.string()),
  accel: v.picklist(['auto', 'kvm', 'tcg', 'xen']),
  xen: v.optional(v.strictObject({ pv_devices: v.boolean(), tsc_mode: v.picklist(TSC_MODES) })),
  tracker: v.picklist(['auto', 'pagemap-scan', 'userfaultfd', 'kvm-log', 'compare']),
  memory_mib: v.number(),
  vcpus: v.number(),
  max_vcpus: v.optional(v.number()),
  topology: v.nullable(
    v.strictObject({ sockets: v.number(), dies: v.number(), cores: v.number(), threads: v.number() }),
  ),
  firmware: v.string(),
  firmware_format: v.optional(v.literal('qcow2')),
  kernel: v.nullable(v.string()),
  initrd: v.nullable(v.string()),
  cmdline: v.string(),
  console_log: v.string(),
  interfaces: v.array(
    v.strictObject({
      mac: v.string(),
      model: v.picklist([...NIC_MODELS, 'netfront']),
      mtu: v.optional(v.number()),
      ...attachment,
      tap: v.string(),
      bridge: v.optional(v.string()),
      port: v.optional(port),
    }),
  ),
  disks: v.array(
    v.strictObject({
      name: v.optional(v.string()),
      ...diskStorageSpec,
      io_limits: v.optional(ioLimitsSpec),
      bus: v.optional(v.picklist(['virtio', 'scsi', 'ide', 'xen', 'pflash', ...TPM_MODELS])),
      ...attachment,
      read_only: v.boolean(),
      serial: v.nullable(v.string()),
      boot_order: v.nullable(v.number()),
      marks: v.nullable(v.string()),
      assumed_shared: v.boolean(),
      error_policy: v.optional(v.strictObject({ stop_on_read: v.boolean(), stop_on_write: v.boolean() })),
      ignores_discards: v.optional(v.literal(true)),
    }),
  ),
  rng: v.nullable(
    v.strictObject({
      source: v.picklist(['urandom', 'random', 'builtin']),
      ...attachment,
      rate: v.nullable(v.strictObject({ bytes: v.number(), period_ms: v.number() })),
    }),
  ),
  video: v.nullable(
    v.strictObject({ memory_mib: v.number(), firmware: v.string(), properties: v.optional(properties) }),
  ),
  vnc: v.nullable(
    v.strictObject({
      address: v.string(),
      port: v.nullable(v.number()),
      has_password: v.optional(v.boolean()),
      password_expires_s: v.optional(v.number()),
    }),
  ),
  cdroms: v.optional(
    v.array(
      v.strictObject({
        name: v.optional(v.string()),
        bus: v.picklist(['scsi', 'ide']),
        medium: v.nullable(v.string()),
        format: v.optional(format),
        properties,
      }),
    ),
  ),
  media_record: v.optional(v.string()),
  devices: v.optional(v.array(v.strictObject({ driver: v.string(), virtio, properties }))),
  options: v.optional(
    v.array(
      v.strictObject({
        name: v.picklist(['machine', 'global', 'rtc', 'smbios', 'boot', 'action']),
        properties,
      }),
    ),
  ),
  guest_agent: v.optional(v.strictObject({ socket: v.string(), properties })),
  on_watchdog: v.optional(v.picklist(WATCHDOG_ACTIONS)),
  on_crash: v.optional(v.picklist(CRASH_ACTIONS)),
  qemu_arguments: v.array(v.string()),
  host_tuning: v.optional(
    v.strictObject({
      vcpus: v.array(threadTuning),
      emulator: threadTuning,
      cpu_shares: v.optional(v.number()),
      locks_memory: v.boolean(),
      numa: v.optional(v.strictObject({ mode: v.picklist(NUMA_MODES), nodes: v.array(v.number()) })),
      omits_ram_from_dumps: v.optional(v.literal(true)),
    }),
  ),
});
export type MachineSpec = v.InferOutput<typeof machineSpec>;
