// The loads of `--versus`. All clients run on another host, so every reply is subject to output commit.
import { ECHO_PORT, SERVICE_PORT, measureRequests } from '../loads.js';
import { ECHO_REQUEST } from '../measures/echo.js';
import type { Settings } from '../settings.js';
import { SMALL, type Machine } from '../testbed/machine.js';
import type { Testbed } from '../testbed/testbed.js';
import type { Comparison } from './comparison.js';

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

export const GROUPS: readonly WorkloadGroup[] = [
  {
    machine: SMALL,
    workloads: [
      echo('versus-echo', 'Echo, identical replies', ECHO_PORT, ECHO_REQUEST),
      echo('versus-differing', 'Echo, differing replies', SERVICE_PORT, TIME_REQUEST),
    ],
  },
];
