// Measures the gap in replies that a failover or a move causes on one connection.
import { moveCommand } from '../../lab/kemari/resource.js';
import type { Lab } from '../../lab/lab.js';
import type { LabOptions } from '../../lab/settings.js';
import { assertConnectionIntact } from '../../lab/traffic/answers.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import type { ProtectedGuest } from '../../scenarios/protected-guest.js';

/** The shortest Corosync timeouts that are reliable on an idle network. */
export const FAST: LabOptions = { token_ms: 300, consensus_ms: 150 };
export const SETTLED_MS = 120_000;

/** Returns the longest gap between replies during `event`, in ms. Throws if the connection check fails. */
export async function gapDuring(lab: Lab, event: () => Promise<void>): Promise<number> {
  const traffic = await Traffic.start(lab);
  const began_ms = Date.now();
  await event();
  await traffic.answered(50);
  const gap_ms = traffic.answers.longestGap_ms(began_ms, Date.now());
  assertConnectionIntact(await traffic.stop());
  return gap_ms;
}

/** Returns the gap while `event` makes the secondary take over. */
async function gapOfPromotion(
  guest: ProtectedGuest,
  event: (primary: string, secondary: string) => Promise<unknown>,
): Promise<number> {
  await guest.protected();
  await guest.lab.settled(SETTLED_MS);
  const [primary, secondary] = [await guest.protected(), await guest.secondary()];
  return gapDuring(guest.lab, async () => {
    await event(primary, secondary);
    await guest.promotedOn(secondary);
  });
}

export function failoverGap(guest: ProtectedGuest): Promise<number> {
  return gapOfPromotion(guest, (primary) => guest.lab.power.crash(primary));
}

export function switchoverGap(guest: ProtectedGuest): Promise<number> {
  return gapOfPromotion(guest, (primary, secondary) =>
    guest.lab.node(primary).run(moveCommand(guest.resource, secondary)),
  );
}

/** Returns the gap while `event` makes the primary continue without its replica. */
export async function freezeGap(
  guest: ProtectedGuest,
  event: (secondary: string) => Promise<unknown>,
): Promise<number> {
  await guest.protected();
  await guest.lab.settled(SETTLED_MS);
  const [primary, secondary] = [await guest.protected(), await guest.secondary()];
  return gapDuring(guest.lab, async () => {
    await event(secondary);
    await guest.state(primary, ['solo', 'syncing']);
  });
}
