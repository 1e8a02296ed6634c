import { expect, test } from 'vitest';
import { TEST_TIMEOUT_MS, runPowerCut } from '../../host-vm/program.js';

test(
  'a guest with tracker=kvm-log keeps its connection, its writes and its timers through a power failure of each node',
  { timeout: TEST_TIMEOUT_MS },
  async () => {
    const each = { accel: 'kvm', tracker: 'kvm-log', fenced: true, cold_boots: 1, sleep: 'awake' };
    expect(await runPowerCut('kvm-cluster', 'cluster')).toEqual([
      { ...each, hot_promotions: 1 },
      { ...each, hot_promotions: 2 },
    ]);
  },
);
