// Runs one scenario on one cluster.
import { setTimeout as sleep } from 'node:timers/promises';
import { beginSlowAction } from '../../lab/slow-action.js';
import { assertConnectionIntact } from '../../lab/traffic/answers.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { OutputMonitor } from '../../scenarios/output-monitor.js';
import { beginCondition } from './conditions.js';
import { beginFault } from './faults.js';
import type { NodeRole, Scenario } from './scenario.js';
import { nodeOf, type Cast, type Site } from './site.js';
import type { Outcome } from './verdict.js';

/** A short fault can show its effect after it has ended. The condition lasts for that time too. */
const AFTERMATH_MS = 4000;
const ANSWER_TIMEOUT_MS = 90_000;
const INTERVAL_US = 20_000;

/**
 * @param hold replaces the duration of the fault
 * @throws if a reply was repeated or two copies of the guest released output
 */
export async function play(
  site: Site,
  scenario: Scenario,
  hold: (cast: Cast, traffic: Traffic) => Promise<unknown> = () => sleep(scenario.fault.holds_ms),
): Promise<Outcome> {
  const { guest, lab } = site;
  const cast = await site.cast(scenario);
  const traffic = await Traffic.start(lab, { interval_us: INTERVAL_US });
  const monitor = await OutputMonitor.start(guest);
  const endings = [];
  for (const condition of scenario.conditions) endings.push(await beginCondition(site, cast, condition));
  const waits = async () =>
    (await guest.supervisorLogs()).split('may have continued without this node').length;
  const [boots, waits_before, only_copy] = [
    await guest.coldBoots(),
    await waits(),
    roleOfOnlyCopy(site, scenario),
  ];

  const isSecondaryHit = 'machine' in scenario.fault && scenario.fault.machine === 'secondary';
  const busyNode = isSecondaryHit ? cast.primary : cast.secondary;
  const endSlowAction = scenario.is_busy ? await beginSlowAction(lab, busyNode) : undefined;
  const began_ms = Date.now();
  const endFault = await beginFault(site, cast, scenario.fault);
  await hold(cast, traffic).finally(endFault);
  await sleep(AFTERMATH_MS);
  await endSlowAction?.();
  const failureOf = (work: Promise<unknown>) =>
    work.then(
      () => undefined,
      (error: unknown) => (error instanceof Error ? error : new Error(String(error))),
    );
  // A guest may need the end of the condition, such as the vote of a stopped node, before it answers.
  const recover = async (ends: readonly (() => Promise<unknown>)[]) => {
    await site.awaitFencing();
    for (const end of ends) await end();
    await site.ready();
  };
  const unsettled = await failureOf(recover(endings));
  const broken = await failureOf(traffic.answered(3, ANSWER_TIMEOUT_MS));
  const verdict = await traffic.stop();
  const doubled = await failureOf(monitor.check());
  if (!broken || verdict.answers_repeated > 0) assertConnectionIntact(verdict);
  if (doubled && !unsettled) throw doubled;

  const isGuestLost = (await guest.coldBoots()) > boots || unsettled !== undefined;
  const lost: Outcome['lost'] = broken
    ? { what: isGuestLost ? 'guest' : 'connection', error: broken }
    : unsettled && { what: 'cluster', error: unsettled };
  const events = (await lab.events()).filter(({ time_ms }) => time_ms >= began_ms);
  const fenced = events.filter(({ event }) => event === 'off').map(({ node }) => node);
  return {
    ...{ ...(lost && { lost }), fenced, is_ready: !unsettled },
    gap_ms: Math.round(traffic.answers.longestGap_ms(began_ms, Date.now())),
    fenced_only_copy: only_copy && fenced.includes(nodeOf(cast, only_copy)) ? only_copy : undefined,
    waited_for_witness: (await waits()) > waits_before,
  };
}

/** The guest is unprotected if a condition has taken one of two nodes away. */
function roleOfOnlyCopy({ lab }: Site, { conditions }: Scenario): NodeRole | undefined {
  const [absent] = conditions.flatMap((one) => ('node' in one ? one.node : []));
  if (absent === undefined || lab.nodes.length > 2) return undefined;
  return absent === 'primary' ? 'secondary' : 'primary';
}
