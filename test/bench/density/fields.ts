// The metrics of npm run bench -- --density.
import type { Field } from '../report/fields.js';

export const DENSITY_FIELD_NAMES = [
  'idle_added_cpu_percent',
  'idle_added_cpu_ratio',
  'resync_freezes',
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
    name: 'resync_freezes',
    title: 'freezes during initial syncs on a slow link',
    unit: '',
    measure: 'density-resync',
    target: { most: 0 },
  },
];
