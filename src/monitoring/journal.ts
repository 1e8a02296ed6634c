// Reports that the shared disks lack the writes of a failover journal.
import { bounded } from '../common/bounded.js';
import { limits } from '../common/limits.js';
import { attributeName } from '../common/node-attributes.js';
import { pathsOf, type Environment } from '../common/paths.js';
import type { Element } from '../common/xml.js';
import { vmResources } from '../pacemaker/resources.js';
import { queryAttributes } from '../pacemaker/tools.js';
import { parseNodeState, type NodeStates } from '../state/attribute.js';
import { DurableStore } from '../state/durable-state.js';
import { unjudgedReport, type JournalReport } from '../state/journal-attributes.js';
import { journalAttribute } from '../supervisor/journal/attributes.js';
import type { Verdict, VmEvidence } from './assess.js';

/** Marks the verdict, and adds the journal to its reason. Never throws. */
export async function withJournal<Result extends Verdict & { readonly primary: string | null }>(
  evidence: VmEvidence,
  verdict: Result,
  env: Environment,
  configuration: () => Promise<Element | undefined>,
): Promise<Result> {
  const { state, primary } = verdict;
  if (state === 'protected' || state === 'syncing' || state === 'frozen') return verdict;
  const published = await journalAttribute.query(evidence.resource);
  const marked = (reason: string, next_step = verdict.next_step): Result => ({
    ...verdict,
    incomplete_disks: true,
    reason: `${verdict.reason ?? ''}; ${reason}`,
    next_step,
  });
  const lack = (node: string) =>
    `the shared disks are incomplete until ${node} has merged its failover journal`;
  if (primary !== null) {
    // The primary's own condition says what its journal waits for.
    const own = published.get(primary);
    return own ? marked(own.is_merging ? `${lack(primary)}: ${own.reason}` : lack(primary)) : verdict;
  }
  const [node, report] =
    [...published][0] ?? (await localJournal(evidence, env).catch(() => undefined)) ?? [];
  if (node !== undefined && report) return marked(`${lack(node)}: ${report.reason}`, report.next_step);
  const absent = await absentHolders(evidence, configuration);
  if (absent.length === 0) return verdict;
  return marked(
    `the shared disks may be incomplete, because ${absent.join(' or ')} may have a failover journal`,
    state === 'stopped' ? `start ${absent.join(' and ')}` : verdict.next_step,
  );
}

/** The attribute is missing while the cluster is stopped. */
async function localJournal(
  { resource, cluster }: VmEvidence,
  env: Environment,
): Promise<[string, JournalReport] | undefined> {
  const store = new DurableStore(pathsOf(resource, env));
  if ((await bounded('reading state.json', store.load(), limits.disk_stuck_ms))?.journal === undefined)
    return undefined;
  const report = unjudgedReport('this node', resource);
  const isDeleted = typeof cluster !== 'string' && !cluster.vms.some(({ id }) => id === resource);
  return [
    'this node',
    isDeleted ? { ...report, next_step: `create the resource ${resource} again` } : report,
  ];
}

async function absentHolders(
  { resource, cluster }: VmEvidence,
  configuration: () => Promise<Element | undefined>,
): Promise<string[]> {
  if (typeof cluster === 'string' || cluster.nodes.every(({ online }) => online)) return [];
  const cib = await configuration();
  const vm = cib && vmResources(cib).find(({ id }) => id === resource);
  if (!(Number(vm?.parameters.get('failover_journal_mib')) > 0)) return [];
  const states = await queryAttributes(attributeName('node_state', resource));
  return possibleHolders(new Map(cluster.nodes.map(({ name }) => [name, parseNodeState(states.get(name))])));
}

/** Lists the absent nodes if the newest known state is that of a failed primary. One of them may have taken over. Pure. */
export function possibleHolders(states: NodeStates): string[] {
  const newest = Math.max(...[...states.values()].map((one) => one?.generation ?? 0));
  const last = [...states].filter(([, one]) => one?.generation === newest);
  const hasFailed =
    last.length === 1 && last.every(([node, one]) => one?.owner === node && one.sync === 'protected');
  return hasFailed ? [...states].filter(([, one]) => !one).map(([node]) => node) : [];
}
