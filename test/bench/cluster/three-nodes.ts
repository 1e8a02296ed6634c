// Compares the failover time of three nodes (clone-max=2) with that of two. The rounds alternate between two clusters.
import { median } from 'simple-statistics';
import type { LabOptions } from '../../lab/settings.js';
import { assertConnectionIntact } from '../../lab/traffic/answers.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';

/** The same token timeout. corosync.conf(5) allows a consensus timeout below 1.2 times the token only for two nodes. */
const TWO: LabOptions = { nodes: 2, token_ms: 300, consensus_ms: 150 };
const THREE: LabOptions = { nodes: 3, token_ms: 300, consensus_ms: 360, token_coefficient_ms: 0 };
const SETTLED_MS = 120_000;

/** Cuts the primary's power and returns the downtime. Returns when the cluster is idle again. */
async function failOver(guest: ProtectedGuest): Promise<number> {
  const [primary, secondary] = [await guest.protected(), await guest.secondary()];
  const traffic = await Traffic.start(guest.lab);
  const began_ms = Date.now();
  await guest.lab.power.crash(primary);
  await traffic.answered(50);
  const gap_ms = traffic.answers.longestGap_ms(began_ms, Date.now());
  assertConnectionIntact(await traffic.stop());
  await guest.promotedOn(secondary);
  await guest.lab.settled(SETTLED_MS);
  await guest.protected();
  return gap_ms;
}

export async function measureThreeNodes(settings: Settings, results: Results): Promise<void> {
  const clusters: { readonly guest: ProtectedGuest; readonly gaps: number[] }[] = [];
  try {
    for (const options of [TWO, THREE]) {
      const guest = await ProtectedGuest.hosts(options);
      clusters.push({ guest, gaps: [] });
      await guest.create();
      await Traffic.guestIsUp(guest.lab);
      await guest.lab.settled(SETTLED_MS);
      results.accel = (await guest.engine(await guest.primary())).accel;
    }
    for (let round = 0; round < settings.failover_pairs; round += 1)
      for (const { guest, gaps } of clusters) gaps.push(await failOver(guest));
  } finally {
    await Promise.all(clusters.map(({ guest }) => guest.lab.down()));
  }
  const [two = [], three = []] = clusters.map(({ gaps }) => gaps);
  results.record('power failure to first reply, two nodes', 'ms', two);
  results.record('power failure to first reply, three nodes', 'ms', three);
  results.figure('failover_three_nodes_ratio', median(three) / median(two));
}
