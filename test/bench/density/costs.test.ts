import { expect, test } from 'vitest';
import { Results } from '../report/results.js';
import { recordCosts, type Cost } from './costs.js';
import { usageOf } from './usage.js';

/** The parts that must not count, or that no build changes, do not scale. */
function cost(scale: number): Cost {
  const none = usageOf(() => 0);
  return {
    idle: {
      cpu_percent: { ...none, actions: 2 * scale, children: 4 * scale, witness: 9, cluster: 9 },
      memory_mib: { ...none, engines: 200 * scale, qemu: 90, witness: 9, cluster: 9 },
    },
    plain: {
      cpu_percent: { ...none, actions: 0.5, libvirt: 0.25, qemu: 0.25, cluster: 9 },
      memory_mib: { ...none, qemu: 90, libvirt: 9 },
    },
    failover: { cpu_s: { ...none, supervisors: scale, cluster: scale, qemu: 9 }, gaps_ms: [3000] },
  };
}

test('each ratio divides the costs of one round, and its row has the spread', () => {
  const results = new Results();
  recordCosts(results, { release: [1, 2, 1].map(cost), current: [0.5, 0.5, 0.75].map(cost) });
  expect(results.figures).toMatchObject({
    idle_cpu_release_ratio: 0.5,
    idle_memory_release_ratio: 0.5,
    failover_cpu_release_ratio: 0.5,
    idle_cpu_percent: 3,
    idle_plain_cpu_percent: 1,
    idle_added_memory_mib: 100,
  });
  const row = results.rows.find(({ what }) => what === 'private memory per VM above plain QEMU');
  expect(row?.guarded).toEqual({ median: 0.5, least: 0.25, most: 0.75, rounds: 3 });
});
