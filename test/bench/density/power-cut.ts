// Cuts the power of the busiest node and checks that every guest survives.
import { waitFor } from '../../lab/wait-for.js';
import { endTraffic } from './failover.js';
import { FLEET_TIMEOUT_MS, countFreezes, type Fleet } from './fleet.js';
import { countQueries } from './queries.js';

export interface Recovery {
  /** The longest time without a reply, for each guest. */
  readonly gaps_ms: readonly number[];
  /** The time from the power failure until every guest is protected. */
  readonly seconds: number;
  /** Cluster queries in that time, per guest that lost its primary or its replica. */
  readonly queries: number;
  /** Freezes of guests that had no instance on the failed node, if there are any. */
  readonly bystander_freezes: number | undefined;
}

/** @throws if a connection breaks, or a guest is not protected again */
export async function cutPower(fleet: Fleet): Promise<Recovery> {
  const { lab } = fleet;
  const placements = await fleet.protected('n1');
  const primariesOn = (node: string) => placements.filter(({ primary }) => primary === node).length;
  const [failed = '', observer = ''] = lab.nodes.toSorted((a, b) => primariesOn(b) - primariesOn(a));
  const bystanders = placements
    .filter(({ primary, secondary }) => primary !== failed && secondary !== failed)
    .map(({ guest }) => guest);
  const traffics = await fleet.startTraffic();
  const before = { queries: await countQueries(lab), freezes: await countFreezes(bystanders) };
  const began_ms = Date.now();
  await lab.power.crash(failed);
  // Until the fencing, the cluster still shows the guests as protected.
  const wait = { timeout_ms: FLEET_TIMEOUT_MS };
  await waitFor(`${failed} to be fenced and restarted`, () => lab.power.isOn(failed), wait);
  await fleet.protected(observer);
  const seconds = (Date.now() - began_ms) / 1000;
  const queries = ((await countQueries(lab)) - before.queries) / (placements.length - bystanders.length);
  const gaps_ms = await endTraffic(traffics, began_ms);
  const freezes = (await countFreezes(bystanders)) - before.freezes;
  return { gaps_ms, seconds, queries, bystander_freezes: bystanders.length > 0 ? freezes : undefined };
}
