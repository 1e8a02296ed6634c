// A host that carries twenty small VMs loses power. The benchmark `density-twenty` measures the same failure.
import { expect, test, vi } from 'vitest';
import { failOverAll } from '../../bench/density/failover.js';
import { FULL_HOST_GUESTS, fillHost } from '../../bench/density/gaps.js';
import { withTunedPair } from '../../bench/density/tuned-fleet.js';
import { spread } from '../../bench/report/table.js';
import { summarize } from '../../bench/statistics.js';

/** On two cores, most of this time goes to booting and tuning the emulated guests. */
const TIMEOUT_MS = 1_800_000;

test('twenty VMs keep their connections when their node loses power', { timeout: TIMEOUT_MS }, async () => {
  // The suites' fast scrub would take half a core for every ten VMs.
  vi.stubEnv('KEMARI_SCRUB_RATE', undefined);
  await withTunedPair(async (fleet) => {
    const { lab, guests } = fleet;
    await fillHost(fleet);
    // This call fails if a connection breaks, or if a reply is lost or repeated.
    const { victim, survivor, gaps_ms } = await failOverAll(fleet);
    console.log(`gaps in ms: ${spread(summarize(gaps_ms))}; by VM: ${gaps_ms.map(Math.round).join(' ')}`);
    expect(gaps_ms).toHaveLength(FULL_HOST_GUESTS);

    const placements = await fleet.protected(survivor);
    expect(placements.map(({ primary }) => primary)).toEqual(guests.map(() => survivor));
    expect(await Promise.all(guests.map((guest) => guest.coldBoots()))).toEqual(guests.map(() => 1));
    const fenced = (await lab.events()).filter(({ event }) => event === 'off');
    expect(fenced.map(({ node }) => node)).toEqual([victim]);
  });
});
