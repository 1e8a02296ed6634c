// Combines the witness reports of a VM's instances, and adds what Pacemaker's settings mean for a failover.
import { attributeName } from '../common/node-attributes.js';
import type { Element } from '../common/xml.js';
import { fencingWaitsOf } from '../pacemaker/early-promotion.js';
import { readResourceSettings } from '../pacemaker/resource-settings.js';
import { queryAttributes } from '../pacemaker/tools.js';
import { parseWitnessReport, type WitnessStatus } from '../state/witness-attribute.js';
import type { LocalInstance } from './local-instance.js';
import type { Protection } from './overview.js';

/**
 * Never throws.
 * @param configuration reads the CIB's configuration section; only a VM with a witness needs it
 * @returns undefined if no instance has the parameter `witness`
 */
export async function readWitness(
  resource: string,
  protection: Protection,
  { node, phase, witness: own }: LocalInstance['details'],
  configuration: () => Promise<Element | undefined>,
): Promise<WitnessStatus | undefined> {
  // All instances have the same parameters, so a running one saves the query.
  if ((phase === 'running' && !own) || protection.nodes.every(({ role }) => role === null)) return undefined;
  const reports = new Map<string, WitnessStatus | undefined>();
  for (const [name, text] of await queryAttributes(attributeName('witness', resource)))
    reports.set(name, parseWitnessReport(text));
  if (node !== undefined && own) reports.set(node, own);
  const pair = witnessOf(protection, reports);
  return (
    pair && { ...pair, failover_waits: pair.failover_waits ?? settingsWait(await configuration(), resource) }
  );
}

/** A pair is armed if its primary and its replica both say so. Pure. */
export function witnessOf(
  { state, nodes }: Pick<Protection, 'state' | 'nodes'>,
  reports: ReadonlyMap<string, WitnessStatus | undefined>,
): WitnessStatus | undefined {
  // A node without an instance may have left an attribute behind.
  const instances = nodes.filter(({ role }) => role !== null);
  if (!instances.some(({ node }) => reports.get(node))) return undefined;
  const pair = [
    ...instances.filter(({ role }) => role === 'primary'),
    ...instances.filter(({ status }) => status.startsWith('in sync')),
  ].map(({ node }) => ({ node, report: reports.get(node) }));
  const first = (field: 'host' | 'failover_waits') =>
    pair.map(({ report }) => report?.[field]).find(Boolean) ?? null;
  const armed = pair.length > 1 && pair.every(({ report }) => report?.armed);
  const reason = armed ? null : state === 'protected' ? whyUnarmed(pair) : 'the VM is not protected';
  return { armed, host: first('host'), reason, failover_waits: first('failover_waits') };
}

/** Names the node, unless both give the same reason. */
function whyUnarmed(pair: readonly { node: string; report: WitnessStatus | undefined }[]): string {
  const silent = pair.find(({ report }) => !report);
  if (silent) return `${silent.node} reports no witness: if this lasts, run kemari status on ${silent.node}`;
  const reasons = pair.map(({ report }) => report?.reason ?? null);
  if (new Set(reasons).size === 1) return reasons[0] ?? 'the nodes have not finished arming';
  return pair.flatMap(({ node }, at) => (reasons[at] ? [`${node}: ${reasons[at]}`] : [])).join('; ');
}

/** Names the settings with which Pacemaker promotes the replica only after the fencing. Pure. */
export function settingsWait(cib: Element | undefined, resource: string): string | null {
  const vm = cib && readResourceSettings(cib, resource);
  const waits = cib && vm ? fencingWaitsOf(cib, vm) : [];
  return waits.length === 0 ? null : `${waits.map(({ reason }) => reason).join('; ')}: run kemari tune`;
}
