import { expect, test } from 'vitest';
import { TEST_TIMEOUT_MS, runPowerCut } from '../../host-vm/program.js';

test(
  'a guest on NFS keeps its connection and its writes through a power failure, without and with a failover journal',
  { timeout: TEST_TIMEOUT_MS },
  async () => {
    const each = { fenced: true, cold_boots: 1, sleep: 'awake' };
    expect(await runPowerCut('nfs-cluster', 'cluster')).toEqual([
      { ...each, hot_promotions: 1, file_system: 'nfs4' },
      { ...each, hot_promotions: 2, journal: 'waiting', is_merged: true },
    ]);
  },
);
