// Measures echo rate and latency on 1, 16 and 64 connections, each with one outstanding request.
import { ECHO_PORT, measureRequests, type RequestStats } from '../loads.js';
import { alternate } from '../rounds.js';
import type { Window } from '../testbed/pair.js';
import type { GuestBenchmark } from './benchmark.js';

export const ECHO_REQUEST = 'x'.repeat(63);
export const ECHO_CONNECTIONS = [1, 16, 64] as const;

/** Returns the label of a result row. */
export function connectionsOf(connections: number): string {
  return `echo, ${connections} connection${connections === 1 ? '' : 's'}`;
}

export const echo: GuestBenchmark = {
  name: 'echo',
  title: 'echo, 1, 16 and 64 connections',
  on: 'small',
  async run({ testbed, pair, subjects }, settings, results) {
    for (const connections of ECHO_CONNECTIONS) {
      const windows: Window[] = [];
      const found = await alternate(settings.rounds, subjects, async ({ name, address }) => {
        const load = (): Promise<RequestStats> =>
          measureRequests(testbed, settings, {
            address,
            port: ECHO_PORT,
            connections,
            request: ECHO_REQUEST,
          });
        if (name !== 'guarded') return load();
        const { result, window } = await pair.during(load);
        windows.push(window);
        return result;
      });
      const values = (key: keyof RequestStats): ReadonlyMap<string, number[]> =>
        new Map([...found].map(([name, rounds]) => [name, rounds.map((one) => one[key])]));
      const what = connectionsOf(connections);
      const ratio = results.compared(what, 'replies/s', values('per_second'));
      results.compared(`${what}: p50`, 'us', values('p50_us'));
      results.compared(`${what}: p99`, 'us', values('p99_us'));
      results.load(what, windows);
      if (connections === 1) results.figure('echo1_ratio', ratio.median);
      if (connections === 16) results.figure('echo16_ratio', ratio.median);
    }
  },
};
