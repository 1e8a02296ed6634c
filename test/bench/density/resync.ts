// Rebuilds the replicas of all guests but one on a slow sync link, while that one guest is busy.
import type { Lab } from '../../lab/lab.js';
import { INTERFACES } from '../../lab/networks.js';
import { assertConnectionIntact } from '../../lab/traffic/answers.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import type { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { FLEET_TIMEOUT_MS, countFreezes, type Fleet } from './fleet.js';

/** The link rate for each guest. It equals the share of each of 100 guests on a link of 1 Gbit/s. */
const MBIT_PER_GUEST = 10;

export interface SharedLink {
  readonly freezes: number;
  /** The longest time without a reply from the busy guest. */
  readonly gap_ms: number;
  /** The same before the initial syncs. */
  readonly gap_alone_ms: number;
  /** The initial syncs that use the link in the same direction as the busy guest. */
  readonly competing: number;
  /** The time until every guest is protected. */
  readonly seconds: number;
}

/** Limits what each node sends on the sync network. The queue holds 1,000 packets, like that of a physical NIC. */
async function shapeSyncLink(lab: Lab, mbit: number): Promise<void> {
  const tbf = ['tbf', 'rate', `${mbit}mbit`, 'burst', '64kb', 'limit', '1500kb'];
  for (const node of lab.nodes)
    await lab.node(node).run(['tc', 'qdisc', 'replace', 'dev', INTERFACES.sync, 'root', ...tbf]);
}

/** Makes the guest change almost the default `epoch_mib`, and waits for its reply. Deltas cannot shorten this burst. */
async function writeBurst({ lab, address }: ProtectedGuest): Promise<void> {
  const script = `exec 3<>/dev/tcp/${address}/${COUNTER_PORT} && echo rewrite >&3 && read -r <&3`;
  await lab.client.run(['bash', '-c', script]);
}

/** The guests need `compression=off`, because the test guest's pages compress to almost nothing. */
export async function resyncOnSlowLink(fleet: Fleet): Promise<SharedLink> {
  const { lab } = fleet;
  const [busy, ...others] = await fleet.protected('n1');
  if (!busy) throw new Error('the cluster has no guest');
  const competing = others.filter(({ primary }) => primary === busy.primary).length;
  if (competing === 0) throw new Error(`no other guest runs on ${busy.primary}`);
  // A fast link lets the kernel grow the socket's send buffer to its maximum.
  await writeBurst(busy.guest);
  await shapeSyncLink(lab, MBIT_PER_GUEST * fleet.guests.length);
  const traffics = await fleet.startTraffic([busy.guest]);
  const longestGapSince = (began_ms: number): number =>
    Math.max(...traffics.map(({ answers }) => answers.longestGap_ms(began_ms, Date.now())));
  const alone_ms = Date.now();
  await writeBurst(busy.guest);
  await Promise.all(traffics.map((traffic) => traffic.answered(5)));
  const gap_alone_ms = longestGapSince(alone_ms);
  const freezes = await countFreezes([busy.guest]);
  const generations = await Promise.all(
    others.map(async ({ guest, primary }) => (await guest.engine(primary)).generation),
  );
  const began_ms = Date.now();
  await Promise.all(others.map(({ guest, secondary }) => guest.killQemu(secondary)));
  await waitFor(
    'the initial syncs to finish',
    async () => {
      await writeBurst(busy.guest);
      for (const [index, { guest, primary }] of others.entries()) {
        // A primary starts a new generation when it gives up its replica.
        const { state, generation } = await guest.engine(primary);
        if (state !== 'protected' || generation === generations[index]) return false;
      }
      return true;
    },
    { timeout_ms: FLEET_TIMEOUT_MS, interval_ms: 2000 },
  );
  const seconds = (Date.now() - began_ms) / 1000;
  const gap_ms = longestGapSince(began_ms);
  for (const traffic of traffics) assertConnectionIntact(await traffic.stop());
  return { freezes: (await countFreezes([busy.guest])) - freezes, gap_ms, gap_alone_ms, competing, seconds };
}
