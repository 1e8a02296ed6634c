// The benchmark metrics and their targets. A target for a time or a rate is always relative to a figure of the same run.
import { BULK_FIELDS, BULK_FIELD_NAMES } from '../bulk/fields.js';
import { DENSITY_FIELDS, DENSITY_FIELD_NAMES } from '../density/fields.js';
import { HEAVY_FIELDS, HEAVY_FIELD_NAMES } from '../heavy/fields.js';
import { LARGE_FIELDS, LARGE_FIELD_NAMES } from '../large/fields.js';
import { MACHINES_FIELDS, MACHINES_FIELD_NAMES } from '../machines/fields.js';
import { OUTAGE_FIELDS, OUTAGE_FIELD_NAMES } from '../outage/fields.js';
import { SITE_FIELDS, SITE_FIELD_NAMES } from '../site/fields.js';
import { RATIOS, VERSUS_FIELDS, VERSUS_FIELD_NAMES } from '../versus/fields.js';
import { XEN_FIELDS, XEN_FIELD_NAMES } from '../xen/fields.js';

export interface Field {
  readonly name: FieldName;
  readonly title: string;
  readonly unit: string;
  /** A metric without a target is only reported. */
  readonly target?: Target;
  /** The name of the benchmark that produces this metric. */
  readonly measure: string;
}

export interface Target {
  readonly most?: number;
  readonly least?: number;
  /** Makes the bound a multiple of another metric of the same run. */
  readonly times?: FieldName;
}

export const FIELD_NAMES = [
  'floor_p50_ms',
  'pause_64_p50_ms',
  'pause_2500_p50_ms',
  'layout_pause_ratio',
  'ram_size_pause_ratio',
  'echo1_ratio',
  'echo16_ratio',
  'cpu_ratio',
  'redis_ratio',
  'http_ratio',
  'bulk_ratio',
  'interval20_cpu_ratio',
  'interval20_redis_ratio',
  'interval20_http_ratio',
  'interval20_bulk_ratio',
  'baseline_gbps',
  'link_gbps',
  'scan_16gib_ms',
  'promote_to_packet_ms',
  'promote_to_answer_ms',
  'encode_ratio',
  'disk_read_ratio',
  'disk_write_ratio',
  'disk_sequential_read_ratio',
  'disk_sequential_write_ratio',
  'pgbench_ratio',
  'copied_read_ratio',
  'copied_write_ratio',
  'copied_sequential_read_ratio',
  'copied_sequential_write_ratio',
  'copied_pgbench_ratio',
  'disk_read_replicated_ratio',
  'disk_fsync_release_ratio',
  'backup_pgbench_ratio',
  'disk_mbps',
  'resync_mbps',
  'monitor_ms',
  'monitor_cpu_ms',
  'monitor_of_virtualdomain',
  'virtualdomain_ms',
  'metadata_ms',
  'node_ms',
  'supervisor_mib',
  'supervisor_cpu_percent',
  'failover_p50_ms',
  'failover_p95_ms',
  'move_p50_ms',
  'false_failovers',
  'incremental_backup_ratio',
  'kvm_write_protects',
  'kvm_tlb_flushes',
  'kvm_scans',
  'kvm_nested_faults',
  'kvm_srcu_ioctls',
  'kvm_log_ram_ratio',
  'kvm_log_pause_ratio',
  'failover_three_nodes_ratio',
  ...BULK_FIELD_NAMES,
  ...DENSITY_FIELD_NAMES,
  ...HEAVY_FIELD_NAMES,
  ...LARGE_FIELD_NAMES,
  ...MACHINES_FIELD_NAMES,
  ...OUTAGE_FIELD_NAMES,
  ...SITE_FIELD_NAMES,
  ...VERSUS_FIELD_NAMES,
  ...XEN_FIELD_NAMES,
] as const;
export type FieldName = (typeof FIELD_NAMES)[number];

const times = '× unprotected';
const AGENT_CALLS = 'agent-calls';
const AGENT_SUPERVISOR = 'agent-supervisor';
const CLUSTER_FAILOVER = 'cluster-failover';
const SEQUENTIAL = { unit: times, target: { least: 0.6 } };
const PER_KVM_CHECKPOINT = { unit: 'per checkpoint', measure: 'kvm-replies' };

export const FIELDS: readonly Field[] = [
  { name: 'floor_p50_ms', title: 'pause floor (stop, save, cont)', unit: 'ms', measure: 'pause' },
  {
    ...{ name: 'pause_64_p50_ms', title: 'pause, at most 64 dirty pages', unit: 'ms', measure: 'pause' },
    target: { most: 1.25, times: 'floor_p50_ms' },
  },
  {
    ...{ name: 'pause_2500_p50_ms', title: 'pause, 2,500 dirty pages', unit: 'ms', measure: 'pause' },
    target: { most: 2.5, times: 'floor_p50_ms' },
  },
  {
    name: 'layout_pause_ratio',
    title: "pause with virt-install's devices",
    unit: '× minimal q35',
    measure: 'layout',
    target: { most: 1.5 },
  },
  {
    name: 'ram_size_pause_ratio',
    title: 'pause of 1 GiB with tracker=userfaultfd',
    unit: '× 128 MiB',
    measure: 'ram-size',
    target: { most: 1.5 },
  },
  {
    ...{ name: 'echo1_ratio', title: 'echo rate, 1 connection', unit: times, measure: 'echo' },
    target: { least: 0.45 },
  },
  {
    ...{ name: 'echo16_ratio', title: 'echo rate, 16 connections', unit: times, measure: 'echo' },
    target: { least: 0.6 },
  },
  {
    ...{ name: 'cpu_ratio', title: 'CPU load, idle network', unit: times, measure: 'cpu' },
    target: { least: 0.9 },
  },
  {
    ...{
      name: 'redis_ratio',
      title: 'redis-benchmark, the worse of SET and GET',
      unit: times,
      measure: 'redis',
    },
    target: { least: 0.65 },
  },
  { name: 'http_ratio', title: 'HTTP requests', unit: times, measure: 'http', target: { least: 0.8 } },
  { name: 'bulk_ratio', title: 'bulk transfer, worse direction', unit: times, measure: 'bulk' },
  {
    ...{ name: 'interval20_cpu_ratio', title: 'CPU load, a checkpoint every 20 ms', unit: times },
    measure: 'interval',
    target: { least: 0.9 },
  },
  {
    ...{ name: 'interval20_redis_ratio', title: 'redis, a checkpoint every 20 ms', unit: times },
    measure: 'interval-services',
    target: { least: 0.9 },
  },
  {
    ...{ name: 'interval20_http_ratio', title: 'HTTP, a checkpoint every 20 ms', unit: times },
    measure: 'interval-services',
    target: { least: 0.9 },
  },
  {
    ...{ name: 'interval20_bulk_ratio', title: 'bulk transfer, a checkpoint every 20 ms', unit: times },
    measure: 'interval-services',
    target: { least: 0.9 },
  },
  {
    ...{ name: 'baseline_gbps', title: 'initial sync', unit: 'GB/s', measure: 'baseline' },
    target: { least: 0.5, times: 'link_gbps' },
  },
  { name: 'link_gbps', title: 'plain TCP on the sync link', unit: 'GB/s', measure: 'baseline' },
  {
    ...{ name: 'scan_16gib_ms', title: 'scan of 16 GiB, mostly cold', unit: 'ms', measure: 'scan' },
    target: { most: 1, times: 'floor_p50_ms' },
  },
  {
    ...{ name: 'promote_to_packet_ms', title: 'promote to first new packet', unit: 'ms' },
    measure: 'promote',
    target: { most: 100, times: 'floor_p50_ms' },
  },
  {
    ...{ name: 'promote_to_answer_ms', title: 'promote to first ping reply', unit: 'ms' },
    measure: 'promote',
    target: { most: 100, times: 'floor_p50_ms' },
  },
  { name: 'encode_ratio', title: 'bytes on the wire per byte of dirty pages', unit: '', measure: 'pause' },
  {
    ...{ name: 'disk_read_ratio', title: 'random reads, shared disk', unit: times, measure: 'disk' },
    target: { least: 0.9 },
  },
  {
    ...{ name: 'disk_write_ratio', title: 'random writes, without fsync', unit: times, measure: 'disk' },
    target: { least: 0.6 },
  },
  {
    name: 'disk_sequential_read_ratio',
    title: 'sequential reads, shared disk',
    ...SEQUENTIAL,
    measure: 'disk',
  },
  {
    name: 'disk_sequential_write_ratio',
    title: 'sequential writes, shared disk',
    ...SEQUENTIAL,
    measure: 'disk',
  },
  {
    ...{ name: 'pgbench_ratio', title: 'pgbench', unit: times, measure: 'disk' },
    target: { least: 0.35 },
  },
  {
    ...{ name: 'copied_read_ratio', title: 'random reads, replicated disk', unit: times },
    measure: 'disk-copies',
    target: { least: 0.9 },
  },
  {
    ...{ name: 'copied_write_ratio', title: 'random writes, replicated disk', unit: times },
    measure: 'disk-copies',
    target: { least: 0.6 },
  },
  {
    name: 'copied_sequential_read_ratio',
    title: 'sequential reads, replicated disk',
    ...SEQUENTIAL,
    measure: 'disk-copies',
  },
  {
    name: 'copied_sequential_write_ratio',
    title: 'sequential writes, replicated disk',
    ...SEQUENTIAL,
    measure: 'disk-copies',
  },
  {
    ...{ name: 'copied_pgbench_ratio', title: 'pgbench, replicated disk', unit: times },
    measure: 'disk-copies',
    target: { least: 0.35 },
  },
  {
    name: 'disk_read_replicated_ratio',
    title: 'sequential reads, replicated disk',
    unit: '× shared disk',
    measure: 'disk-reads',
    target: { least: 0.9 },
  },
  {
    name: 'disk_fsync_release_ratio',
    title: 'random writes with fsync, replicated disk',
    unit: '× the last release',
    measure: 'disk-release',
    target: { least: 0.95 },
  },
  {
    ...{ name: 'backup_pgbench_ratio', title: 'pgbench during a backup', unit: '× no backup' },
    measure: 'backup',
    target: { least: 0.7 },
  },
  {
    name: 'disk_mbps',
    title: 'dd copy rate, capped at 500',
    unit: 'MB/s',
    measure: 'resync',
  },
  {
    ...{ name: 'resync_mbps', title: 'disk resync', unit: 'MB/s', measure: 'resync' },
    target: { least: 1, times: 'disk_mbps' },
  },
  { name: 'monitor_ms', title: 'monitor', unit: 'ms', measure: AGENT_CALLS },
  { name: 'monitor_cpu_ms', title: 'monitor CPU time', unit: 'ms', measure: AGENT_CALLS },
  {
    ...{ name: 'monitor_of_virtualdomain', title: 'monitor relative to VirtualDomain', unit: 'times' },
    measure: AGENT_CALLS,
    target: { most: 1 },
  },
  { name: 'virtualdomain_ms', title: 'VirtualDomain monitor', unit: 'ms', measure: AGENT_CALLS },
  {
    name: 'metadata_ms',
    title: 'meta-data',
    unit: 'ms',
    measure: AGENT_CALLS,
    target: { most: 1.5, times: 'node_ms' },
  },
  { name: 'node_ms', title: 'Node.js startup', unit: 'ms', measure: AGENT_CALLS },
  {
    ...{ name: 'supervisor_mib', title: 'supervisor RSS', unit: 'MiB', measure: AGENT_SUPERVISOR },
    target: { most: 70 },
  },
  {
    ...{ name: 'supervisor_cpu_percent', title: 'supervisor idle CPU', unit: '%' },
    measure: AGENT_SUPERVISOR,
    target: { most: 0.3 },
  },
  {
    ...{ name: 'failover_p50_ms', title: 'power failure to first reply, p50', unit: 'ms' },
    measure: CLUSTER_FAILOVER,
  },
  {
    ...{
      name: 'failover_p95_ms',
      title: 'power failure to first reply, p95',
      unit: 'ms',
      measure: CLUSTER_FAILOVER,
    },
    target: { most: 2.25, times: 'failover_p50_ms' },
  },
  { name: 'move_p50_ms', title: 'switchover downtime, p50', unit: 'ms', measure: 'cluster-move' },
  {
    ...{
      name: 'false_failovers',
      title: 'false failovers under CPU load',
      unit: '',
      measure: 'cluster-burden',
    },
    target: { most: 0 },
  },
  {
    ...{ name: 'incremental_backup_ratio', title: 'incremental backup of 1%', unit: '× full backup' },
    measure: 'cluster-backup',
    target: { most: 0.1 },
  },
  { name: 'kvm_write_protects', title: 'write-protect calls', ...PER_KVM_CHECKPOINT, target: { most: 31 } },
  { name: 'kvm_tlb_flushes', title: 'TLB flushes', ...PER_KVM_CHECKPOINT, target: { most: 30 } },
  { name: 'kvm_scans', title: 'scans', ...PER_KVM_CHECKPOINT },
  { name: 'kvm_nested_faults', title: 'nested page faults', ...PER_KVM_CHECKPOINT, target: { most: 66 } },
  { name: 'kvm_srcu_ioctls', title: 'ioctls that wait for SRCU', ...PER_KVM_CHECKPOINT, target: { most: 0 } },
  {
    ...{
      name: 'kvm_log_ram_ratio',
      title: 'pause with kvm-log, 2 GiB',
      unit: '× 128 MiB',
      measure: 'kvm-log',
    },
    target: { most: 1.5 },
  },
  {
    ...{
      name: 'kvm_log_pause_ratio',
      title: 'pause with kvm-log',
      unit: '× pagemap-scan',
      measure: 'kvm-log',
    },
    target: { most: 1.3 },
  },
  {
    name: 'failover_three_nodes_ratio',
    title: 'failover with three nodes, p50',
    unit: '× two nodes',
    measure: 'cluster-three-nodes',
    target: { most: 1.5 },
  },
  ...BULK_FIELDS,
  ...DENSITY_FIELDS,
  ...HEAVY_FIELDS,
  ...LARGE_FIELDS,
  ...MACHINES_FIELDS,
  ...OUTAGE_FIELDS,
  ...SITE_FIELDS,
  ...VERSUS_FIELDS,
  ...XEN_FIELDS,
];

/** The names of all benchmarks that produce a metric. */
export function measuresOf({ name, measure }: Field): string[] {
  return [measure, ...RATIOS.filter((ratio) => ratio.name === name).map((ratio) => ratio.measure)];
}

export type Figures = Readonly<Record<FieldName, number | null>>;

export interface Verdict {
  readonly field: Field;
  readonly value: number | null;
  /** The formatted target, or an empty string if there is none. */
  readonly wanted: string;
  readonly outcome: 'met' | 'missed' | 'reported' | 'not measured';
}

/** Compares each metric with its target. */
export function evaluate(figures: Figures): Verdict[] {
  return FIELDS.map((field) => evaluateOne(field, figures));
}

function evaluateOne(field: Field, figures: Figures): Verdict {
  const value = figures[field.name];
  const { most, least, times: of } = field.target ?? {};
  const base = of === undefined ? 1 : figures[of];
  const bound = (limit: number | undefined): number | undefined =>
    limit === undefined || base === null ? undefined : limit * base;
  const [atMost, atLeast] = [bound(most), bound(least)];
  const text = (word: string, limit: number | undefined): string =>
    limit === undefined ? '' : `${word} ${limit}${of === undefined ? '' : ` × ${of.replace(/_.*/, '')}`}`;
  const wanted = text('≤', most) || text('≥', least);
  if (value === null) return { field, value, wanted, outcome: 'not measured' };
  if (atMost === undefined && atLeast === undefined) {
    // There is no target, or its reference metric was not measured.
    return { field, value, wanted, outcome: 'reported' };
  }
  const met = value <= (atMost ?? Infinity) && value >= (atLeast ?? -Infinity);
  return { field, value, wanted, outcome: met ? 'met' : 'missed' };
}
