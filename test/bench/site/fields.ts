// The metrics of npm run bench -- --site.
import type { Field } from '../report/fields.js';

const FIELDS = [
  ['flush_stall_ratio', 'longest stall with 5 ms flushes', '× unprotected', 'slow-disk', { most: 4 }],
  ['slow_disk_pgbench_ratio', 'pgbench with 5 ms flushes', '× unprotected', 'slow-disk', { least: 0.7 }],
  ['large_state_pause_ratio', 'pause with a Windows layout', '× its floor', 'large-state', { most: 2 }],
  [
    'sparse_sync_ratio',
    'time to protect a sparse 200 GiB disk',
    '× 1 GiB disk',
    'sparse-sync',
    { most: 1.5 },
  ],
  ['large_redis_ratio', 'Redis ratio with 1 GiB of data', '× small set', 'large-redis', { least: 0.8 }],
  ['distant_latency_ratio', 'latency that a 4 ms link adds', '× round trip', 'distant', { most: 1.3 }],
  ['lossy_rate_ratio', 'echo rate with 1% packet loss', '× without', 'lossy', { least: 0.6 }],
  ['resync_time_ratio', 'time to protect after a stall of 2 s', '× full sync', 'ram-sync', { most: 0.2 }],
  ['idle_sync_ratio', 'full sync of a freshly booted guest', '× filled guest', 'ram-sync', { most: 0.2 }],
  ['sync_service_ratio', 'Redis rate during a full sync', '× protected', 'ram-sync', { least: 1 }],
] as const;

export const SITE_FIELD_NAMES = FIELDS.map(([name]) => name);

export const SITE_FIELDS: readonly Field[] = FIELDS.map(([name, title, unit, measure, target]) => ({
  ...{ name, title, unit, measure, target },
}));
