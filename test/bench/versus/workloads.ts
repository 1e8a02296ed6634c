// The loads of `--versus`. All clients run on another host, so every reply is subject to output commit.
import { ECHO_PORT, NARROW, SERVICE_PORT, http, measureRequests, redisRequests } from '../loads.js';
import { ECHO_REQUEST } from '../measures/echo.js';
import type { Settings } from '../settings.js';
import { COPIES, DEBIAN, SMALL, type Machine } from '../testbed/machine.js';
import type { Testbed } from '../testbed/testbed.js';
import type { Comparison } from './comparison.js';
import { preparePgbench, remotePgbench } from './pgbench.js';

type Rates = ReadonlyMap<string, number>;

export interface Workload extends Pick<Comparison, 'unit'> {
  readonly name: string;
  readonly title: string;
  readonly run: (testbed: Testbed, settings: Settings, address: string) => Promise<Rates>;
}

/** The workloads that share a guest. */
export interface WorkloadGroup {
  readonly machine: Machine;
  readonly prepare?: (testbed: Testbed, address: string) => Promise<void>;
  readonly workloads: readonly Workload[];
}

/** The guest replies with its clock, which differs between two running copies. The size equals that of an echo. */
const TIME_REQUEST = 'time '.padEnd(ECHO_REQUEST.length, '0');
const REDIS_REQUESTS_MIN = 10 * NARROW.connections;
const REDIS_TIMEOUT_MS = 30_000;

/** Defines a workload that has one rate. */
function single(
  { name, title, unit = 'requests/s' }: Pick<Workload, 'name' | 'title'> & Partial<Workload>,
  rate: (...args: Parameters<Workload['run']>) => Promise<number>,
): Workload {
  return { name, title, unit, run: async (...args) => new Map([[title, await rate(...args)]]) };
}

function echo(name: string, title: string, port: number, request: string): Workload {
  return single({ name, title }, async (testbed, settings, address) => {
    const { per_second } = await measureRequests(testbed, settings, {
      address,
      port,
      connections: 1,
      request,
    });
    return per_second;
  });
}

/** redis-benchmark takes a count and not a duration. The contenders' rates differ widely, so each run sizes the next. */
async function timedRedis(testbed: Testbed, settings: Settings, address: string): Promise<Rates> {
  let rates = await redisRequests(testbed, address, REDIS_REQUESTS_MIN, NARROW, REDIS_TIMEOUT_MS);
  for (const span_ms of [settings.warm_up_ms / 2, settings.measured_ms]) {
    const requests = Math.max(REDIS_REQUESTS_MIN, Math.round((Math.min(...rates.values()) * span_ms) / 1000));
    rates = await redisRequests(testbed, address, requests, NARROW, REDIS_TIMEOUT_MS);
  }
  return new Map([...rates].map(([kind, rate]) => [`Redis ${kind}`, rate]));
}

const LAYOUT = 'virt-install';

export const GROUPS: readonly WorkloadGroup[] = [
  {
    machine: { ...SMALL, image: 'guest-pc', vcpus: 4, layout: LAYOUT },
    workloads: [
      echo('versus-echo', 'Echo, identical replies', ECHO_PORT, ECHO_REQUEST),
      echo('versus-differing', 'Echo, differing replies', SERVICE_PORT, TIME_REQUEST),
    ],
  },
  {
    machine: { ...DEBIAN, layout: LAYOUT },
    workloads: [
      single({ name: 'versus-http', title: 'HTTP' }, http),
      { name: 'versus-redis', title: 'Redis', unit: 'requests/s', run: timedRedis },
    ],
  },
  {
    machine: { ...COPIES, vcpus: 2, layout: LAYOUT },
    prepare: preparePgbench,
    workloads: [single({ name: 'versus-pgbench', title: 'pgbench', unit: 'transactions/s' }, remotePgbench)],
  },
];
