// The metrics of npm run bench -- --large.
import type { Field } from '../report/fields.js';

const FIELDS = [
  ['large_pause_ratio', 'worst pause from 256 MiB to 8 GiB', '× quiet', 'large-8gib', { most: 1.5 }],
  ['large_work_ratio', 'work with writes over 8 GiB', '× unprotected', 'large-8gib', { least: 0.55 }],
] as const;

export const LARGE_FIELD_NAMES = FIELDS.map(([name]) => name);

export const LARGE_FIELDS: readonly Field[] = FIELDS.map(([name, title, unit, measure, target]) => ({
  ...{ name, title, unit, measure, target },
}));
