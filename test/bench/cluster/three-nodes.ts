// Compares the failover time of three nodes (clone-max=2) with that of two. The rounds alternate between two clusters.
import { median } from 'simple-statistics';
import type { LabOptions } from '../../lab/settings.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';
import { FAST, SETTLED_MS, failoverGap } from './gaps.js';

/** The token timeout of `FAST`. corosync.conf(5) allows a consensus timeout below 1.2 times the token only for two nodes. */
const THREE: LabOptions = { nodes: 3, token_ms: 300, consensus_ms: 360, token_coefficient_ms: 0 };

export async function measureThreeNodes(settings: Settings, results: Results): Promise<void> {
  const clusters: { readonly guest: ProtectedGuest; readonly gaps: number[] }[] = [];
  try {
    for (const options of [FAST, THREE]) {
      const guest = await ProtectedGuest.hosts(options);
      clusters.push({ guest, gaps: [] });
      await guest.create({}, {}, { 'clone-max': '2' });
      await Traffic.guestIsUp(guest.lab);
      await guest.lab.settled(SETTLED_MS);
      results.accel = (await guest.engine(await guest.primary())).accel;
    }
    for (let round = 0; round < settings.failover_pairs; round += 1)
      for (const { guest, gaps } of clusters) {
        gaps.push(await failoverGap(guest));
        // The recovery must not slow the other cluster's failover.
        await guest.protected();
        await guest.lab.settled(SETTLED_MS);
      }
  } finally {
    await Promise.all(clusters.map(({ guest }) => guest.lab.down()));
  }
  const [two = [], three = []] = clusters.map(({ gaps }) => gaps);
  results.record('power failure to first reply, two nodes', 'ms', two);
  results.record('power failure to first reply, three nodes', 'ms', three);
  results.figure('failover_three_nodes_ratio', median(three) / median(two));
}
