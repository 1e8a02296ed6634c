// The metrics of npm run bench -- --outage.
import type { Field } from '../report/fields.js';

/** Each case has a ratio with this target. */
const TARGETS = [
  ['secondary', 'outage-secondary', 'the secondary fails, witness only', 0.08],
  ['primary', 'outage-primary', "the primary fails, tune's defaults", 0.2],
  ['large', 'outage-large', 'the primary fails, a q35 guest that uses 4 GiB', 0.2],
  ['shared', 'outage-shared', 'the primary fails, commits on a shared disk', 0.2],
  ['sync_link', 'outage-sync-link', "the sync link fails, tune's defaults", 0.1],
  ['fast', 'outage-fast', 'the primary fails, --token 300', 0.1],
  ['ten_vms', 'outage-ten-vms', 'the slowest of ten VMs', 0.35],
] as const;

export type Case = (typeof TARGETS)[number][0];
export const CASES: readonly Case[] = TARGETS.map(([name]) => name);

const CASE_FIELDS = [
  ...TARGETS.map(([name, measure, title, most]) => ({
    name: `outage_${name}_ratio` as const,
    ...{ title: `worst gap: ${title}`, unit: '× median before', measure, target: { most } },
  })),
  // `kemari tune` predicts only the losses of a node.
  ...TARGETS.filter((target) => target[0] !== 'sync_link').map(([name, measure, title]) => ({
    name: `outage_${name}_prediction_error` as const,
    ...{ title: `prediction error: ${title}`, unit: '× median', measure, target: { most: 0.3 } },
  })),
];

export const OUTAGE_FIELD_NAMES = [
  ...CASE_FIELDS.map(({ name }) => name),
  'outage_busy_extra_s',
  'outage_hang_ratio',
  'outage_hang_untuned_s',
  'outage_rounds',
  'outage_rounds_waited',
  'outage_saturation_fencings',
  'outage_saturation_resyncs',
] as const;

const ROUNDS = { unit: '', measure: 'outage-primary' };
const SATURATION = { unit: '', measure: 'outage-saturation', target: { most: 0 } };

export const OUTAGE_FIELDS: readonly Field[] = [
  ...CASE_FIELDS,
  {
    name: 'outage_busy_extra_s',
    title: 'further gap while Pacemaker is busy',
    ...{ unit: 's', measure: 'outage-busy', target: { most: 3 } },
  },
  {
    name: 'outage_hang_ratio',
    title: "median gap: a hung engine or QEMU, tune's defaults",
    ...{ unit: '× power failure', measure: 'outage-hang', target: { most: 1.2 } },
  },
  {
    name: 'outage_hang_untuned_s',
    title: 'worst gap: a hung engine or QEMU, before tuning',
    ...{ unit: 's', measure: 'outage-hang', target: { most: 10 } },
  },
  { name: 'outage_rounds', title: 'losses of a primary after tuning', ...ROUNDS },
  { name: 'outage_rounds_waited', title: 'those that waited for fencing', ...ROUNDS, target: { most: 0 } },
  { name: 'outage_saturation_fencings', title: 'fencings under CPU saturation', ...SATURATION },
  { name: 'outage_saturation_resyncs', title: 'resyncs under CPU saturation', ...SATURATION },
];
