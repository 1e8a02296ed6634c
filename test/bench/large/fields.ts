// The metrics of npm run bench -- --large.
import type { Field } from '../report/fields.js';

const COLLECTION = '× page tables at 2 GiB';
const RELEASE = '× the last release';
const FIELDS = [
  ['large_pause_ratio', 'worst pause from 256 MiB to 8 GiB', '× quiet', 'large-8gib', { most: 1.5 }],
  ['large_work_ratio', 'work with writes over 8 GiB', '× unprotected', 'large-8gib', { least: 0.55 }],
  [
    'large_postgres_work_ratio',
    'PostgreSQL with a cache of 4 GiB',
    '× unprotected',
    'large-postgres',
    undefined,
  ],
  ['large_collect_ratio', 'collection at 48 GiB, 20,000 pages/s', COLLECTION, 'large-tracker', { most: 1 }],
  [
    'large_collect_fast_ratio',
    'collection at 48 GiB, 150,000 pages/s',
    COLLECTION,
    'large-tracker',
    { most: 2 },
  ],
  ['large_release_ratio', 'work with writes over 256 MiB', RELEASE, 'large-release', { least: 0.95 }],
  ['heavy_release_ratio', 'worst load of --heavy', RELEASE, 'heavy-release', { least: 0.95 }],
  ['versus_release_ratio', 'worst rate of --versus', RELEASE, 'versus-release', { least: 0.95 }],
] as const;

export const LARGE_FIELD_NAMES = FIELDS.map(([name]) => name);

export const LARGE_FIELDS: readonly Field[] = FIELDS.map(([name, title, unit, measure, target]) => ({
  ...{ name, title, unit, measure },
  ...(target && { target }),
}));
