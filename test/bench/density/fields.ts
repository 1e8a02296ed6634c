// The metrics of npm run bench -- --density.
import type { Field } from '../report/fields.js';

const NODES = [2, 4] as const;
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

const GROWTH_FIELDS = NODES.flatMap((nodes) =>
  COSTS.map(([cost, title]) => ({
    name: `density${nodes}_${cost}_growth` as const,
    title: `${title} per VM, ${nodes} nodes`,
    unit: '× one VM',
    measure: `density-${nodes}`,
    target: { most: GROWTH_MAX },
  })),
);

export const DENSITY_FIELD_NAMES = [
  'idle_added_cpu_percent',
  'idle_added_cpu_ratio',
  'idle_added_daemon_cpu_ratio',
  ...GROWTH_FIELDS.map(({ name }) => name),
  'bystander_freezes',
  'resync_freezes',
  'resync_delay_ratio',
  'idle_cpu_release_ratio',
  'idle_memory_release_ratio',
] as const;

export const DENSITY_FIELDS: readonly Field[] = [
  {
    name: 'idle_added_cpu_percent',
    title: 'CPU that protection adds to an idle guest',
    unit: '%',
    measure: 'density-idle',
  },
  {
    name: 'idle_added_cpu_ratio',
    title: 'the same, relative to a fixed epoch limit',
    unit: '× epoch_age=100ms',
    measure: 'density-idle',
    target: { most: 0.5 },
  },
  {
    name: 'idle_added_daemon_cpu_ratio',
    title: 'the same, without the monitor actions',
    unit: '× epoch_age=100ms',
    measure: 'density-idle',
    target: { most: 0.5 },
  },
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
  {
    name: 'idle_cpu_release_ratio',
    title: 'CPU time of an idle VM',
    unit: '× the last release',
    measure: 'density-release',
    target: { most: 1 },
  },
  {
    name: 'idle_memory_release_ratio',
    title: 'memory of an idle VM without guest RAM',
    unit: '× the last release',
    measure: 'density-release',
    target: { most: 1 },
  },
];
