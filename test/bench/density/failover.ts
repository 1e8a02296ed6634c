// Cuts the power of the node that has all primaries of a tuned pair.
import { setTimeout as sleep } from 'node:timers/promises';
import { assertConnectionIntact } from '../../lab/traffic/answers.js';
import type { Traffic } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { listProcesses } from './processes.js';
import { WAIT, type TunedFleet } from './tuned-fleet.js';
import { cpuSeconds, usageOf, type Usage } from './usage.js';

/** The period after the power failure whose CPU time counts. */
export const FAILOVER_SPAN_S = 6;
/** Lets the work end that a switchover or a resync has caused. */
const QUIET_MS = 10_000;
const REPLIES_AFTER_FENCING = 3;

export interface Failover {
  readonly victim: string;
  readonly survivor: string;
  /** The longest time without a reply, for each guest. */
  readonly gaps_ms: readonly number[];
  /** The survivor's CPU time per VM in the first `FAILOVER_SPAN_S`. */
  readonly cpu_s: Usage;
}

/** Moves all primaries to the DC, and returns its name. Its loss is the harder case, because it adds an election. */
export async function gatherOnDc(fleet: TunedFleet): Promise<string> {
  const placements = await fleet.ready();
  const { dc } = await fleet.lab.status('n1');
  if (dc === undefined) throw new Error('the cluster has no DC');
  await fleet.switchOver(placements.filter(({ primary }) => primary !== dc));
  const stray = (await fleet.ready()).find(({ primary }) => primary !== dc);
  if (stray) throw new Error(`${stray.guest.resource} did not stay on ${dc}`);
  return dc;
}

/**
 * Returns when the node is fenced and every guest has answered since. The node then boots again by itself.
 * @throws if a connection breaks, or a reply is lost or repeated
 */
export async function failOverAll(fleet: TunedFleet): Promise<Failover> {
  const { lab, guests } = fleet;
  const victim = await gatherOnDc(fleet);
  const [survivor = ''] = lab.nodes.filter((node) => node !== victim);
  const traffics = await fleet.startTraffic();
  await sleep(QUIET_MS);
  // A pair that has lost its replica meanwhile would not fail over.
  await fleet.ready();

  const before_s = cpuSeconds(listProcesses(lab), survivor);
  const cut_ms = Date.now();
  await Promise.all([lab.power.crash(victim), sleep(FAILOVER_SPAN_S * 1000)]);
  const after_s = cpuSeconds(listProcesses(lab), survivor);
  const isFenced = async () =>
    (await lab.events()).some(
      ({ event, node, time_ms }) => event === 'off' && node === victim && time_ms > cut_ms,
    );
  await waitFor(`${victim} to be fenced`, isFenced, WAIT);
  return {
    victim,
    survivor,
    gaps_ms: await endTraffic(traffics, cut_ms),
    cpu_s: usageOf((part) => (after_s[part] - before_s[part]) / guests.length),
  };
}

/** Waits for further replies, checks and closes each connection, and returns its longest gap since `cut_ms`. */
export async function endTraffic(traffics: readonly Traffic[], cut_ms: number): Promise<number[]> {
  await Promise.all(traffics.map((traffic) => traffic.answered(REPLIES_AFTER_FENCING)));
  const gaps_ms = traffics.map(({ answers }) => answers.longestGap_ms(cut_ms, Date.now()));
  for (const traffic of traffics) assertConnectionIntact(await traffic.stop());
  return gaps_ms;
}
