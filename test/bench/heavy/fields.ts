// The metrics of npm run bench -- --heavy.
import type { Field } from '../report/fields.js';

const WORK = '× unprotected';
const FIELDS = [
  ['heavy_random_work_ratio', 'work with scattered writes', WORK, 'heavy-random', { least: 0.5 }],
  ['heavy_sweep_work_ratio', 'work with a sweep', WORK, 'heavy-sweep', { least: 0.55 }],
  ['heavy_slow_link_work_ratio', 'scattered writes at 1 Gbit/s', WORK, 'heavy-slow-link', { least: 0.5 }],
  ['heavy_off_work_ratio', 'scattered writes with protect=false', WORK, 'heavy-off', { least: 0.9 }],
  ['heavy_reply_ratio', 'reply time, worst of these loads', '× quiet', 'heavy-random', { most: 5 }],
  ['heavy_bytes_ratio', 'link bytes for an 8-byte write', '× page', 'heavy-bytes', { most: 0.1 }],
  ['heavy_pause_step_ratio', 'pause for 30 MiB', '× 15 MiB', 'heavy-pause-step', { most: 2.5 }],
  ['heavy_tracker_ratio', "CPU time of KVM's strategy", '× limit', 'heavy-tracker', { most: 3 }],
  ['heavy_serial_ratio', 'CPU time of the busiest thread', '× engine', 'heavy-serial', { most: 0.5 }],
  ['heavy_mixed_work_ratio', 'work with a mixed load, 2 vCPUs', WORK, 'heavy-mixed', { least: 0.5 }],
  ['heavy_jvm_work_ratio', 'work of a JVM that allocates', WORK, 'heavy-jvm', undefined],
  ['heavy_redis_work_ratio', 'Redis with 2 million keys', WORK, 'heavy-redis', undefined],
] as const;

export const HEAVY_FIELD_NAMES = FIELDS.map(([name]) => name);

export const HEAVY_FIELDS: readonly Field[] = FIELDS.map(([name, title, unit, measure, target]) => ({
  ...{ name, title, unit, measure },
  ...(target && { target }),
}));
