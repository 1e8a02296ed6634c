// Four tuned nodes on two sites. The host of the quorum device reaches both sites.
import { beforeAll, expect, test } from 'vitest';
import { play } from '../../chaos/differential/play.js';
import { LASTING_MS } from '../../chaos/differential/scenario.js';
import { Site } from '../../chaos/differential/site.js';
import { useProtectedGuest } from '../hooks.js';

const SITES = { topology: 'four nodes with a device', primary_id: 'higher' } as const;

let site: Site;
beforeAll(async () => {
  site = await Site.up(SITES.topology, 'tuned');
  await site.ready();
});
useProtectedGuest(() => site.guest);

test("the guest survives the loss of the link between the sites, although the device prefers the secondary's site", async () => {
  // The device votes for the site of n1. The primary's site has the first node that could issue a ticket.
  expect(await site.cast(SITES)).toMatchObject({ secondary: 'n1' });
  const groups = [
    ['primary', 'third'],
    ['secondary', 'fourth'],
  ] as const;
  const outcome = await play(site, {
    ...SITES,
    conditions: [],
    fault: { kind: 'partition', groups, holds_ms: LASTING_MS },
  });
  expect(outcome.lost).toBeUndefined();
  expect(await site.guest.primary()).toBe('n1');
});
