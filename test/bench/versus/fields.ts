// The metrics of `--versus`. Each is the ratio of two contenders in one benchmark.
import type { Field, FieldName } from '../report/fields.js';
import type { Contender } from './comparison.js';

export const VERSUS_FIELD_NAMES = [
  'colo_equal_ratio',
  'colo_differing_ratio',
  'colo_best_differing_ratio',
  'colo_http_ratio',
  'colo_redis_ratio',
  'colo_pgbench_ratio',
  'compare_colo_ratio',
  'compare_gain_ratio',
  'compare_worst_ratio',
  'remote_pgbench_ratio',
  'echo_1gbit_ratio',
  'http_1gbit_ratio',
  'redis_1gbit_ratio',
  'pgbench_1gbit_ratio',
  'restart_ratio',
  'migration_ratio',
] as const;

export interface Ratio {
  readonly name: FieldName;
  readonly measure: string;
  readonly of: Contender;
  /** If there are several, the metric takes the lowest ratio. */
  readonly to: readonly Contender[];
}

const PLAIN = { of: 'kemari', to: ['plain'], unit: '× unprotected' } as const;
const COLO = { of: 'kemari', to: ['colo', 'colo-10ms'], unit: '× the faster COLO' } as const;
const SHAPED = { of: 'kemari-1gbit', to: ['kemari'], unit: '× unshaped link' } as const;
const COMPARE = { of: 'kemari-compare', to: ['kemari'], unit: '× adaptive' } as const;
const ECHO = { measure: 'versus-echo', title: 'echo, identical replies' };
const DIFFERING = { measure: 'versus-differing', title: 'echo, differing replies' };
const HTTP = { measure: 'versus-http', title: 'HTTP' };
const REDIS = { measure: 'versus-redis', title: 'Redis, the worse of SET and GET' };
const PGBENCH = { measure: 'versus-pgbench', title: 'pgbench from another host' };

const at1Gbit = ({ measure, title }: typeof ECHO) => ({ ...SHAPED, measure, title: `${title}, 1 Gbit/s` });

export const VERSUS_FIELDS: readonly (Field & Ratio)[] = [
  { name: 'colo_equal_ratio', ...ECHO, ...COLO, target: { least: 1.2 } },
  {
    name: 'colo_differing_ratio',
    ...DIFFERING,
    ...COLO,
    to: ['colo'],
    unit: '× COLO, 100 ms',
    target: { least: 35 },
  },
  { name: 'colo_best_differing_ratio', ...DIFFERING, ...COLO, target: { least: 1 } },
  { name: 'colo_http_ratio', ...HTTP, ...COLO, target: { least: 1 } },
  { name: 'colo_redis_ratio', ...REDIS, ...COLO, target: { least: 1 } },
  { name: 'colo_pgbench_ratio', ...PGBENCH, ...COLO, target: { least: 1 } },
  {
    ...{ name: 'compare_colo_ratio', ...ECHO, title: `${ECHO.title}, compare mode` },
    ...{ ...COLO, of: COMPARE.of, target: { least: 1.1 } },
  },
  {
    ...{ name: 'compare_gain_ratio', ...ECHO, title: `${ECHO.title}, compare mode` },
    ...{ ...COMPARE, target: { least: 1.7 } },
  },
  {
    ...{ name: 'compare_worst_ratio', ...DIFFERING, title: 'the worst load, compare mode' },
    ...{ ...COMPARE, target: { least: 0.85 } },
  },
  { name: 'remote_pgbench_ratio', ...PGBENCH, ...PLAIN },
  { name: 'echo_1gbit_ratio', ...at1Gbit(ECHO), target: { least: 0.85 } },
  { name: 'http_1gbit_ratio', ...at1Gbit(HTTP) },
  { name: 'redis_1gbit_ratio', ...at1Gbit(REDIS), target: { least: 0.85 } },
  { name: 'pgbench_1gbit_ratio', ...at1Gbit(PGBENCH) },
  {
    ...{ name: 'restart_ratio', title: 'downtime after a power cut', measure: 'versus-power' },
    ...{ ...PLAIN, unit: '× VirtualDomain restart', target: { most: 1 } },
  },
  {
    ...{ name: 'migration_ratio', title: 'downtime of a planned move', measure: 'versus-move' },
    ...{ ...PLAIN, unit: '× live migration', target: { most: 1 } },
  },
];

/** Includes three metrics that the engine benchmark defines and also measures. */
export const RATIOS: readonly Ratio[] = [
  { name: 'echo1_ratio', ...ECHO, ...PLAIN },
  { name: 'http_ratio', ...HTTP, ...PLAIN },
  { name: 'redis_ratio', ...REDIS, ...PLAIN },
  ...VERSUS_FIELDS,
  ...[ECHO, HTTP, REDIS, PGBENCH].map((load): Ratio => ({
    name: 'compare_worst_ratio',
    ...load,
    ...COMPARE,
  })),
];
