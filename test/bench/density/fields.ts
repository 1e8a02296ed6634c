// The metrics of npm run bench -- --density.
import type { Field } from '../report/fields.js';

/** What each growth metric divides: the cost per VM with many VMs by the cost of a single VM. */
const COSTS = [
  ['cpu', 'idle CPU'],
  ['cluster_cpu', 'idle CPU of Corosync and Pacemaker'],
  ['memory', 'memory'],
  ['queries', 'idle cluster queries'],
  ['recovery_queries', 'recovery queries'],
] as const;
/** Linear growth is 1. The rest allows for the noise of a short observation. */
const GROWTH_MAX = 1.1;

const GROWTH_FIELDS = COSTS.map(([cost, title]) => ({
  name: `density4_${cost}_growth` as const,
  title: `${title} per VM, 4 nodes`,
  unit: '× one VM',
  measure: 'density-4',
  target: { most: GROWTH_MAX },
}));

export const DENSITY_FIELD_NAMES = [
  'idle_cpu_release_ratio',
  'idle_memory_release_ratio',
  'failover_cpu_release_ratio',
  'idle_cpu_percent',
  'idle_plain_cpu_percent',
  'idle_added_memory_mib',
  'outage_ten_to_one_ratio',
  'outage_twenty_median_s',
  'outage_twenty_worst_s',
  ...GROWTH_FIELDS.map(({ name }) => name),
  'bystander_freezes',
  'resync_freezes',
  'resync_delay_ratio',
] as const;

const RELEASE = { measure: 'density-release' };
const RELEASE_RATIO = { ...RELEASE, unit: '× the last release' };
const TWENTY = { measure: 'density-twenty', unit: 's' };

export const DENSITY_FIELDS: readonly Field[] = [
  {
    name: 'idle_cpu_release_ratio',
    title: 'CPU time of an idle, armed VM',
    ...RELEASE_RATIO,
    target: { most: 0.4 },
  },
  {
    name: 'idle_memory_release_ratio',
    title: 'its private memory above plain QEMU',
    ...RELEASE_RATIO,
    target: { most: 0.6 },
  },
  {
    name: 'failover_cpu_release_ratio',
    title: 'CPU time of its failover, without QEMU',
    ...RELEASE_RATIO,
    target: { most: 0.4 },
  },
  { name: 'idle_cpu_percent', title: 'CPU time of an idle, armed VM', ...RELEASE, unit: '% of a core' },
  { name: 'idle_plain_cpu_percent', title: 'the same under VirtualDomain', ...RELEASE, unit: '% of a core' },
  { name: 'idle_added_memory_mib', title: 'private memory above plain QEMU', ...RELEASE, unit: 'MiB' },
  {
    name: 'outage_ten_to_one_ratio',
    title: 'gap of the slowest of ten VMs',
    unit: '× one VM',
    measure: 'density-ten',
    target: { most: 1.25 },
  },
  { name: 'outage_twenty_median_s', title: 'median gap of twenty VMs', ...TWENTY },
  { name: 'outage_twenty_worst_s', title: 'worst gap of twenty VMs', ...TWENTY },
  ...GROWTH_FIELDS,
  {
    name: 'bystander_freezes',
    title: 'freezes of VMs on the surviving nodes',
    unit: '',
    measure: 'density-4',
    target: { most: 0 },
  },
  {
    name: 'resync_freezes',
    title: 'freezes during initial syncs on a slow link',
    unit: '',
    measure: 'density-resync',
    target: { most: 0 },
  },
  {
    name: 'resync_delay_ratio',
    title: 'longest gap in replies during these syncs',
    unit: '× without syncs',
    measure: 'density-resync',
    target: { most: 1.5 },
  },
];
