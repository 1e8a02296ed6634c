import * as v from 'valibot';
import { logLevels } from '../common/log-level.js';
import { optionalCause } from '../common/reason-code.js';
import { epochLimits, linkSettings, tuning } from '../common/tuning.js';

/**
 * Version 1 of the engine's control protocol. The Rust and TypeScript tests share the samples in test/contract/control.
 * Replies may have unknown fields, because a newer engine may add some.
 */
const count = v.pipe(v.number(), v.integer(), v.minValue(0));
const someQuantiles = v.object({ p50: count, p99: count, max: count });
const quantiles = v.nullable(someQuantiles);
const roles = ['primary', 'secondary'] as const;
const states = [
  'empty',
  'receiving',
  'in-sync',
  'handed-over',
  'parked',
  'solo',
  'syncing',
  'protected',
  'frozen',
  'ended',
] as const;

export type EngineRole = (typeof roles)[number];
export type EngineState = (typeof states)[number];

/** The states in which the guest runs on this node. */
export const guestStates = [
  'solo',
  'syncing',
  'protected',
  'frozen',
] as const satisfies readonly EngineState[];
export type GuestState = (typeof guestStates)[number];

export function runsGuest(state: EngineState | undefined): state is GuestState {
  return guestStates.some((one) => one === state);
}

const tuningChange = v.partial(tuning);
export type TuningChange = v.InferOutput<typeof tuningChange>;

export type EpochLimits = v.InferOutput<typeof epochLimits>;
const linkChange = v.strictObject({ ...linkSettings, key_replaced: v.boolean() });
export type LinkChange = v.InferOutput<typeof linkChange>;

const drive = v.variant('kind', [
  v.object({ kind: v.literal('disk'), name: v.string(), bytes: count }),
  v.object({ kind: v.literal('cdrom'), name: v.string(), medium: v.nullable(v.string()) }),
]);
export type Drive = v.InferOutput<typeof drive>;

const portStatus = v.object({
  device: v.string(),
  /** `isolated`: the port is attached, but has no uplink. `partial`: that is true of `missing_vlans` of its VLANs. */
  state: v.picklist(['up', 'partial', 'isolated', 'down']),
  missing_vlans: v.optional(count, 0),
  reason: v.nullable(v.string()),
  /** The time since the state changed or the port was attached again, and the number of such changes. */
  unchanged_ms: count,
  changes: count,
});
export type PortStatus = v.InferOutput<typeof portStatus>;

/** The waits for the secondary that took too long: their number, and their sum by cause. */
const delays = v.object({ count, loss_us: count, bandwidth_us: count, cpu_us: count, disk_us: count });
export type Delays = v.InferOutput<typeof delays>;

const totals = v.object({
  ...{ pauses: count, pause_us: count, releases: count, output_delay_us: count, crashes: count },
  resets: v.optional(count, 0),
  delays: v.optional(delays, { count: 0, loss_us: 0, bandwidth_us: 0, cpu_us: 0, disk_us: 0 }),
  /** In blocks of 4 KiB. */
  references: v.optional(v.object({ sent: count, read_blocks: count }), { sent: 0, read_blocks: 0 }),
});

/**
 * An engine whose status does not parse counts as failed, and its guest is ended. A field that was added later
 * therefore has a default.
 */
export const engineStatus = v.object({
  engine_id: v.string(),
  engine_version: v.string(),
  /** Under KVM, the engine saves and loads the vCPU state that QEMU omits. */
  vcpu_records: v.optional(v.boolean()),
  resource: v.string(),
  role: v.picklist(roles),
  state: v.picklist(states),
  guest: v.string(),
  paused_for: v.nullable(v.string()),
  generation: count,
  epoch: count,
  /** After a switchover with role reversal, the generation that this node must start. */
  swap_generation: v.nullable(count),
  peer: v.object({
    connected: v.boolean(),
    /** The peer is connected but has missed its heartbeats. */
    silent: v.optional(v.boolean(), false),
    /** Time since the last message from any peer, or since the engine started. */
    silence_ms: v.optional(count, 0),
    node: v.nullable(v.string()),
    engine_id: v.nullable(v.string()),
    /** Peer connections since the engine started. A fencing confirmation is valid for one value of this counter. */
    connections: v.optional(count, 0),
  }),
  transport: v.picklist(['tls', 'plain']),
  /** Present while a link exists, if rdma=true or the link still uses SMC-R. `reason`: why it uses TCP. */
  rdma: v.optional(v.object({ active: v.boolean(), reason: v.nullable(v.string()) })),
  accel: v.string(),
  accel_reason: v.nullable(v.string()),
  tracker: v.string(),
  tracker_reason: v.nullable(v.string()),
  /** How a checkpoint stops a guest on Xen: `transparent`, `cooperative` or `unavailable`. Absent otherwise. */
  suspend: v.optional(v.string()),
  encoding: v.nullable(v.string()),
  tuning,
  /** Present on a primary with sync_mode=compare. */
  compare: v.optional(
    v.object({
      active: v.boolean(),
      fallback: v.nullable(v.string()),
      detail: v.nullable(v.string()),
      matched_packets: count,
      unmatched_packets: count,
      forced_checkpoints: count,
    }),
  ),
  /** The state of the second copy of the guest that sync_mode=compare runs on a secondary. */
  follower: v.optional(v.string()),
  /** How far this host's wall clock is ahead of the primary's. It is current only in the state `in-sync`. */
  clock_offset_s: v.optional(v.number()),
  qemu_pid: v.nullable(count),
  sync_progress: v.nullable(
    v.object({
      percent: count,
      round: count,
      bytes: count,
      bytes_per_second: count,
      remaining_bytes: count,
      remaining_seconds: v.nullable(count),
      brake_percent: count,
    }),
  ),
  held_packets: count,
  held_bytes: count,
  released_packets: count,
  checkpoints: count,
  checkpoint_pages: count,
  checkpoint_bytes: count,
  pause_us: quantiles,
  pause_parts_us: v.nullable(
    v.object({
      stop: someQuantiles,
      save: someQuantiles,
      drain: someQuantiles,
      scan: someQuantiles,
      copy: someQuantiles,
      cont: someQuantiles,
    }),
  ),
  paused_percent: v.nullable(count),
  /** Whether checkpoints take most of the guest's time. */
  checkpoint_bound: v.optional(v.boolean(), false),
  /** What limits a protected guest that loses at least a fifth of its time. */
  slowdown: v.optional(v.object({ cause: v.string(), percent: v.number() })),
  guest_lag_ms: v.nullable(count),
  epoch_us: quantiles,
  dirty_pages: quantiles,
  transaction_bytes: quantiles,
  promotion_us: v.nullable(v.object({ load: count, total: count })),
  data_thread_idle_ms: count,
  /** How long pending disk writes have made no progress. */
  disks_wait_ms: v.optional(count, 0),
  /** A disk returns I/O errors. The engine keeps retrying. */
  disks_refuse: v.optional(v.boolean(), false),
  /** A failed read of a replicated disk waits for a failover. The guest receives the error after a few seconds. */
  disks_unreadable: v.optional(v.boolean(), false),
  /** Disk I/O may be in flight. Unlike `disks_wait_ms`, this is current while the data thread waits for QEMU. Release 0.8.0 lacks it. */
  disks_busy: v.optional(v.boolean()),
  /** Present while the shared disks lack the writes of a failover journal. `waiting`: for the fencing of the old primary. */
  journal: v.optional(
    v.object({
      state: v.picklist(['waiting', 'merging']),
      ...{ bytes: count, limit_bytes: count, pending_batches: count },
      /** The failure of an operation that the engine retries. */
      error: v.nullable(v.string()),
    }),
  ),
  /** How long the checkpoint in flight has waited for its ack, or the wait of the previous one if that is longer. */
  ack_wait_ms: v.optional(count, 0),
  /** A local disk replica is inconsistent, so the guest cannot boot from it. */
  half_copies: v.optional(v.boolean(), false),
  /** The event that keeps the guest paused until the resource restarts. */
  crash: v.optional(v.nullable(v.string()), null),
  /** Counters since the engine started. */
  totals: v.optional(totals, { pauses: 0, pause_us: 0, releases: 0, output_delay_us: 0, crashes: 0 }),
  /** The comparison of RAM. Present on a protected primary, except on Xen. */
  scrub: v.optional(
    v.object({
      pages: count,
      compared_pages: count,
      commanded: v.boolean(),
      pass_ended_ms: v.nullable(count),
    }),
  ),
  /** Wrong pages of a replica that this engine has found. */
  ram_mismatches: v.optional(count, 0),
  /** Reads of a disk replica that have failed or stalled on this secondary. */
  replica_read_errors: v.optional(count, 0),
  /** The nodes that get no replica because of `max_delay`. Absent if there are none. */
  avoided_peers: v.optional(v.array(v.string())),
  /** The guest has ejected a PCI device from this QEMU. Absent otherwise. */
  device_ejected: v.optional(v.boolean()),
  /** The current sizes and media. Absent if the guest has no drives. */
  drives: v.optional(v.array(drive)),
  /** The guest's interfaces on this host, in their order. Absent if it has none. */
  ports: v.optional(v.array(portStatus)),
  /** Why the last inspection of the ports failed. */
  ports_error: v.optional(v.string()),
  /** The most recent error of each subsystem, those that stop the guest first. Absent if there are none. */
  errors: v.optional(v.array(v.object({ subsystem: v.string(), message: v.string(), cause: optionalCause }))),
  /** The most recent error. */
  last_error: v.nullable(v.string()),
  /** The reason code of `last_error`. Absent if it has none. */
  last_error_cause: optionalCause,
});
export type EngineStatus = v.InferOutput<typeof engineStatus>;
/** The status as a supervisor passes it on, before the defaults are applied. */
export type ReportedEngineStatus = v.InferInput<typeof engineStatus>;

/** Whether an unreachable peer has paused the guest, after `freeze_timeout` or with commit=sync. */
export function isPausedForPeer({ state, paused_for }: Pick<EngineStatus, 'state' | 'paused_for'>): boolean {
  return state === 'frozen' && (paused_for === 'freeze' || paused_for === 'ack');
}

export const statusReply = v.object({ status: engineStatus });
export const promoteReply = v.object({ promoted: v.picklist(['cold', 'hot']) });
export const demoteReply = v.object({
  demoted: v.picklist(['handed-over', 'swapped', 'parked', 'discarded']),
});
export const configureReply = v.object({ configured: tuning });
export const emptyReply = v.object({});
export type DemoteOutcome = v.InferOutput<typeof demoteReply>['demoted'];

/** Errors that leave the guest and the replica unchanged. */
export const nothingChangedCodes = [
  'bad-request',
  'wrong-role',
  'replica-incomplete',
  'peer-is-primary',
  'stale-generation',
  'peer-not-outdated',
  'disk-unavailable',
] as const;

const envelope = { v: v.literal(1), id: count };
/** The envelope alone: what `ok` holds is checked against the schema of the command that was sent. */
export const replyEnvelope = v.union([
  v.object({ ...envelope, ok: v.unknown() }),
  v.object({ ...envelope, error: v.object({ code: v.string(), message: v.string() }) }),
]);

export const engineEvent = v.variant('event', [
  v.object({
    v: v.literal(1),
    event: v.literal('state'),
    role: v.picklist(roles),
    state: v.picklist(states),
    generation: count,
    epoch: count,
  }),
  v.object({ v: v.literal(1), event: v.literal('peer-outdated'), generation: count }),
  v.object({ v: v.literal(1), event: v.literal('peer-silent'), generation: count }),
  v.object({ v: v.literal(1), event: v.literal('guest-ended'), generation: count }),
  v.object({
    v: v.literal(1),
    event: v.literal('fatal'),
    message: v.string(),
    disks_refuse: v.optional(v.boolean(), false),
  }),
]);
export type EngineEvent = v.InferOutput<typeof engineEvent>;

const command = <Name extends string>(name: Name) => ({ ...envelope, command: v.literal(name) });
const generation = v.pipe(v.number(), v.integer(), v.minValue(1));
const journalSettings = v.strictObject({ path: v.string(), limit_bytes: count });
export type JournalSettings = v.InferOutput<typeof journalSettings>;
export const engineRequest = v.variant('command', [
  v.strictObject(command('status')),
  v.strictObject(command('subscribe')),
  v.strictObject({
    ...command('take-over-disks'),
    generation,
    connections: v.optional(count),
    journal: v.optional(journalSettings),
  }),
  v.strictObject({ ...command('set-journal-limit'), limit_bytes: count }),
  v.strictObject({ ...command('merge-journal'), path: v.string() }),
  v.strictObject({
    ...command('promote'),
    mode: v.picklist(['cold', 'hot']),
    generation,
    connections: v.optional(count),
  }),
  v.strictObject({ ...command('demote'), timeout_ms: count, swap_generation: v.optional(generation) }),
  v.strictObject({ ...command('enter-solo'), generation, connections: v.optional(count) }),
  v.strictObject({ ...command('admit-replica'), generation }),
  v.strictObject({ ...command('outdate'), through: count }),
  v.strictObject({ ...command('accept-generations'), first: count, last: count }),
  v.strictObject(command('restart-statistics')),
  v.strictObject({ ...command('configure'), tuning: tuningChange }),
  v.strictObject({ ...command('set-limits'), limits: epochLimits }),
  v.strictObject({ ...command('set-link'), link: linkChange }),
  v.strictObject({ ...command('log-level'), level: v.picklist(logLevels) }),
  v.strictObject(command('press-power-button')),
  v.strictObject(command('agent-shutdown')),
  v.strictObject({ ...command('reboot-guest'), agent: v.boolean() }),
  v.strictObject(command('reset-guest')),
  v.strictObject(command('announce')),
  v.strictObject(command('avoid-peer')),
  v.strictObject(command('accept-peers')),
  v.strictObject({ ...command('scrub'), bytes_per_s: count }),
  v.strictObject(command('check-disk-locks')),
  v.strictObject({ ...command('resize-disk'), name: v.string(), bytes: count }),
  v.strictObject({
    ...command('change-medium'),
    name: v.string(),
    path: v.nullable(v.string()),
    force: v.boolean(),
  }),
  v.strictObject({ ...command('withdraw-medium'), name: v.string() }),
  v.strictObject(command('end-guest')),
  v.strictObject(command('check-guest')),
  v.strictObject(command('stop')),
]);
type Bare<Request> = Request extends unknown ? Omit<Request, 'v' | 'id'> : never;
/** A request without its envelope. */
export type EngineCommand = Bare<v.InferOutput<typeof engineRequest>>;
