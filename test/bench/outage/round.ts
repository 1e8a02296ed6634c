// One round of the outage benchmark: a node loses power, the sync link fails, or a process hangs.
import { readFile } from 'node:fs/promises';
import { PROCESSES } from '../../chaos/fault.js';
import { stamp_ms } from '../../demo/cluster-watch.js';
import { hasJournal } from '../../lab/kemari/journal.js';
import { beginSlowAction } from '../../lab/slow-action.js';
import { waitFor } from '../../lab/wait-for.js';
import type { Placement } from '../density/fleet.js';
import { WAIT } from '../density/tuned-fleet.js';
import { OTHER, type OutageCluster } from './cluster.js';
import { outageOf, type Outage } from './figures.js';

/** These replies must follow the fencing and any merge, so that the measurement includes a gap that they end. */
const REPLIES_AFTER_FENCING = 3;
/** More replies than can be under way when a link is cut. */
const REPLIES_AFTER_CUT = 20;

export interface Round extends Outage {
  readonly victim_was_dc: boolean;
  /** One line for the report. */
  readonly summary: string;
}

/**
 * Returns the outage of the slowest guest. The cluster must be ready.
 * @param is_busy a slow action holds Pacemaker up until the guests have answered after the fencing
 */
export async function cutPower(cluster: OutageCluster, victim: string, is_busy = false): Promise<Round> {
  const { lab, guests, clients } = cluster;
  const survivors = lab.nodes.filter((node) => node !== victim);
  await cluster.placeOther(victim);
  const { dc, instances } = await lab.status(victim);
  const primaries = instances.filter(({ node, role }) => node === victim && role === 'Promoted').length;

  const endSlowAction = is_busy ? await beginSlowAction(lab, survivors[0] ?? '') : undefined;
  const cut_ms = Date.now();
  await lab.power.crash(victim);
  // Until the fencing has ended, the benchmark starts no process that would compete with the failover.
  const { time_ms: fenced_ms } = await waitFor(
    `${victim} to be fenced`,
    async () =>
      (await lab.events()).find((one) => one.event === 'off' && one.node === victim && one.time_ms > cut_ms),
    { ...WAIT, interval_ms: 100 },
  );
  const answered = () => Promise.all(clients.map((client) => client.answered(REPLIES_AFTER_FENCING)));
  await answered();
  if (cluster.kind === 'shared') {
    const isMerged = () =>
      !survivors.some((node) => guests.some(({ resource }) => hasJournal(lab, node, resource)));
    await waitFor('the merge of the failover journal', isMerged, { ...WAIT, interval_ms: 100 });
    await answered();
  }
  await endSlowAction?.();
  const outages = clients.map(({ answers }) => outageOf(answers, cut_ms, fenced_ms));
  const gap_ms = Math.max(...outages.map((one) => one.gap_ms));
  const waited = outages.some((one) => one.waited);

  const other_ms = await waitFor(
    `${OTHER} to start again`,
    () => startOfOther(cluster, survivors, cut_ms),
    WAIT,
  );
  if (other_ms < fenced_ms) throw new Error(`${OTHER} started before ${victim} was fenced`);
  // Pacemaker has recorded the fencing, so the node need not wait for its boot delay.
  await lab.power.on(victim);

  const after = (time_ms: number) => `${(time_ms / 1000).toFixed(2)} s`;
  const summary =
    `gap ${after(gap_ms)}, fenced after ${after(fenced_ms - cut_ms)}${waited ? ', WAITED' : ''}; ` +
    `${victim} (${victim === dc ? 'DC' : 'not DC'}, ${primaries} of ${guests.length} primaries) ` +
    `lost power at ${new Date(cut_ms).toTimeString().slice(0, 8)}.${String(cut_ms % 1000).padStart(3, '0')}`;
  return { gap_ms, waited, victim_was_dc: victim === dc, summary };
}

/** Cuts the sync cable of `node` until the guest answers again. The cluster must be ready. */
export async function cutSyncLink(
  { lab, guests, clients }: OutageCluster,
  node: string,
  primary: string,
): Promise<Round> {
  const { dc } = await lab.status(node);
  const cut_ms = Date.now();
  await lab.power.cut(node, 'sync');
  await Promise.all(clients.map((client) => client.answered(REPLIES_AFTER_CUT)));
  await Promise.all(guests.map((guest) => guest.state(primary, ['solo'])));
  await lab.power.uncut(node, 'sync');
  const gap_ms = Math.max(...clients.map(({ answers }) => outageOf(answers, cut_ms, Infinity).gap_ms));
  const summary = `gap ${(gap_ms / 1000).toFixed(2)} s; ${node} lost its sync link`;
  return { gap_ms, waited: false, victim_was_dc: node === dc, summary };
}

export const HUNG_PROCESSES = ['engine', 'QEMU'] as const;
export type HungProcess = (typeof HUNG_PROCESSES)[number];

/**
 * Stops a process of the primary, and never continues it. The cluster must be ready.
 * @param is_busy a slow action holds Pacemaker up until the guest has answered
 */
export async function hangProcess(
  { lab, guests, clients }: OutageCluster,
  { primary, secondary }: Placement,
  what: HungProcess,
  is_busy: boolean,
): Promise<Round> {
  const { dc } = await lab.status(primary);
  const endSlowAction = is_busy ? await beginSlowAction(lab, secondary) : undefined;
  const stop_ms = Date.now();
  await lab.node(primary).run(['bash', '-c', `kill -STOP $(${PROCESSES[what]})`]);
  await Promise.all(clients.map((client) => client.answered(REPLIES_AFTER_CUT)));
  await endSlowAction?.();
  await Promise.all(guests.map((guest) => guest.promotedOn(secondary, WAIT.timeout_ms)));
  const gap_ms = Math.max(...clients.map(({ answers }) => outageOf(answers, stop_ms, Infinity).gap_ms));
  const summary = `gap ${(gap_ms / 1000).toFixed(2)} s; ${what} hung on ${primary} (${primary === dc ? 'DC' : 'not DC'})`;
  return { gap_ms, waited: false, victim_was_dc: primary === dc, summary };
}

/** The time of the first start of the resource `OTHER` after `from_ms`. */
async function startOfOther({ lab }: OutageCluster, nodes: readonly string[], from_ms: number) {
  const logs = await Promise.all(
    nodes.map((node) => readFile(lab.onDisk(node, '/var/log/pacemaker/pacemaker.log'), 'utf8')),
  );
  const starts = logs.join('').match(new RegExp(`^.*Result of start operation for ${OTHER} `, 'gm')) ?? [];
  return starts.map(stamp_ms).find((time_ms) => time_ms > from_ms);
}
