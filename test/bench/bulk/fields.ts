// The metrics of npm run bench -- --bulk.
import type { Field } from '../report/fields.js';

const BYTES = '× guest I/O';
const FIELDS = [
  ['bulk_scan_bytes_ratio', 'link bytes for a cold read', BYTES, 'bulk-scan', { most: 0.05 }],
  ['bulk_write_bytes_ratio', 'link bytes for a buffered write', BYTES, 'bulk-write', { most: 1.15 }],
  ['bulk_copy_bytes_ratio', 'link bytes for a file copy', BYTES, 'bulk-copy', { most: 0.3 }],
  ['bulk_serve_bytes_ratio', 'link bytes for serving a cold file', BYTES, 'bulk-serve', { most: 0.4 }],
  ['bulk_scan_rate_ratio', 'cold read at 1 Gbit/s', '× unprotected', 'bulk-scan', { least: 0.16 }],
  ['bulk_reply_ratio', 'reply time at 1 Gbit/s, worst load', '× quiet', 'bulk-direct-write', { most: 25 }],
  [
    'bulk_overlap_ratio',
    'writes with a slow link and slow disks',
    '× one slow',
    'bulk-overlap',
    { least: 0.9 },
  ],
  ['bulk_cpu_ratio', 'CPU time of both engines for writes', '× AES', 'bulk-cpu', { most: 3.3 }],
] as const;

export const BULK_FIELD_NAMES = FIELDS.map(([name]) => name);

export const BULK_FIELDS: readonly Field[] = FIELDS.map(([name, title, unit, measure, target]) => ({
  ...{ name, title, unit, measure, target },
}));
