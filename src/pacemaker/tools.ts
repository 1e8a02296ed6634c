import { execa } from 'execa';
import { AgentError, quote } from '../common/error.js';
import { limits } from '../common/limits.js';
import { descendants, type Element } from '../common/xml.js';
import { parseCib } from './cib.js';
import { readClusterStatus, type ClusterStatus } from './cluster-status.js';
import { fencedNodes, lastFencings, type FencingRecord } from './fencing-history.js';
import { confirmFenced, viewCluster, type ClusterView } from './cluster-view.js';

/** There is no such program, or none that can be run. */
const NOT_INSTALLED: readonly (string | undefined)[] = ['ENOENT', 'EACCES'];

/**
 * Pacemaker's command line tools, each call bounded: a cluster in trouble must not hold up the guest's supervisor.
 * @throws AgentError missing-requirement: there is no such tool; unavailable: the cluster on this node does not say
 */
export async function tool(
  name: string,
  args: readonly string[],
  maxBuffer: number = limits.record_bytes,
  timeout: number = limits.cluster_tool_ms,
): Promise<string> {
  const result = await execa(name, args, {
    reject: false,
    stdin: 'ignore',
    // With it attrd_updater asks for this node alone, whatever its arguments say.
    env: { OCF_RESKEY_CRM_meta_on_node: undefined },
    timeout,
    killSignal: 'SIGKILL',
    maxBuffer,
  });
  if (result.failed) {
    const why = result.timedOut ? `did not answer within ${timeout} ms` : result.shortMessage;
    const code = NOT_INSTALLED.includes(result.code) ? 'missing-requirement' : 'unavailable';
    throw new AgentError(code, `${name} failed: ${why} ${result.stderr}`.trim(), { cause: result.cause });
  }
  return result.stdout;
}

/** @throws AgentError when the cluster on this node does not say. */
export async function nodeName(): Promise<string> {
  return readNodeName(await tool('crm_node', ['-n']));
}

/** @throws AgentError when this is no name that could be handed on to a program or a file. */
export function readNodeName(output: string): string {
  const name = output.trim();
  if (name === '') throw new AgentError('unavailable', 'crm_node -n printed no name: is Pacemaker running?');
  if (/\p{Cc}/u.test(name))
    throw new AgentError('missing-requirement', `crm_node -n printed what is no name: ${quote(name)}`);
  return name;
}

/** The nodes section of the CIB. @throws AgentError if the cluster does not answer */
export async function cibNodes(): Promise<Element> {
  return parseCib(await tool('cibadmin', ['--query', '--scope', 'nodes']));
}

/** Merges `xml` into the element that `xpath` selects. @throws AgentError if nothing matches or the cluster rejects the update */
export async function modifyCib({
  xpath,
  xml,
}: {
  readonly xpath: string;
  readonly xml: string;
}): Promise<undefined> {
  await tool('cibadmin', ['--modify', '--xpath', xpath, '--xml-text', xml]);
}

/**
 * What the whole CIB says of a resource, as the DC has it: a node's own copy, which is what `cibadmin` reads, may be older.
 * @param dc_ms how long the DC may take, if it is another node: one that has just died does not answer
 * @param peers nodes that the CIB should have
 * @throws AgentError when the cluster on this node, or the DC, does not say.
 */
export async function clusterView(
  resource: string,
  me: string,
  dc_ms: number,
  peers: readonly string[] = [],
): Promise<ClusterView> {
  const query = async (of: readonly string[], timeout?: number) =>
    viewCluster(parseCib(await tool('cibadmin', ['--query', ...of], limits.cib_bytes, timeout)), resource);
  const own = await query([]);
  const view = own.dc === undefined || own.dc === me ? own : await query(['--node', own.dc], dc_ms);
  const isInDoubt =
    [...view.nodes.values()].some(({ membership }) => membership === 'forgotten') ||
    peers.some((peer) => (view.nodes.get(peer)?.role ?? 'unknown') === 'unknown');
  if (!isInDoubt) return view;
  return confirmFenced(view, await fencingHistory().then(fencedNodes, () => new Map<string, never>()));
}

/** A utilization attribute of a resource; written only if it is another one. @throws AgentError when the cluster does not take it. */
export async function setUtilization(resource: string, name: string, value: string): Promise<void> {
  const which = ['--resource', resource, '--utilization'];
  const now = await tool('crm_resource', [...which, '--get-parameter', name]).catch(() => '');
  if (now.trim() === value) return;
  // Without --force it would be written to the clone, which may not have any.
  await tool('crm_resource', [...which, '--force', '--set-parameter', name, '--parameter-value', value]);
}

/** The whole CIB, as this node has it. @throws AgentError when the cluster on this node does not say. */
export async function cib(): Promise<Element> {
  return parseCib(await tool('cibadmin', ['--query'], limits.cib_bytes));
}

/** Who is there, and what runs where. @throws AgentError when the cluster on this node does not say. */
export async function clusterStatus(): Promise<ClusterStatus> {
  const output = await tool('crm_mon', ['--one-shot', '--output-as=xml'], limits.cib_bytes);
  return readClusterStatus(parseCib(output, 'crm_mon'));
}

/** What Corosync runs with, a line for each setting. @throws AgentError when it does not say. */
export async function corosyncMap(): Promise<string> {
  return await tool('corosync-cmapctl', [], limits.cib_bytes);
}

/** The devices that the fencer of this node would use for another, or for itself. @throws AgentError when it does not say. */
export async function fencersOf(node: string): Promise<readonly string[]> {
  const output = await tool('stonith_admin', ['--list', node, '--output-as=xml'], limits.cib_bytes);
  return descendants(parseCib(output, 'stonith_admin'), 'item').map(({ text }) => text);
}

/**
 * What the fencer of this node remembers, also of what others have done: it lives no longer than the CIB that it reads, and asks the
 * others when it begins. @throws AgentError when it does not say
 */
async function fencingHistory(): Promise<Element> {
  // Without --verbose it tells of one fencing only, whichever node that was.
  const args = ['--history', '*', '--verbose', '--output-as=xml'];
  return parseCib(await tool('stonith_admin', args, limits.cib_bytes), 'stonith_admin');
}

/** How the last fencing of each node went, for people. None when the fencer does not answer. */
export async function fencingRecords(): Promise<ReadonlyMap<string, FencingRecord>> {
  return await fencingHistory().then(lastFencings, () => new Map<string, never>());
}

/**
 * That the cluster lives on another node, and not only in what this one still believes of it.
 * @throws AgentError unavailable: it does not answer
 */
export async function checkAnswers(node: string): Promise<void> {
  await tool('cibadmin', ['--query', '--scope', 'crm_config', '--node', node]);
}

/** Quorum, as this node sees it now. No answer is no quorum. */
export async function hasQuorum(): Promise<boolean> {
  try {
    return (await tool('crm_node', ['-q'])).trim() === '1';
  } catch {
    return false;
  }
}

/**
 * A transient node attribute (attrd keeps it in memory and in the CIB's status; it dies with the node's membership).
 * `master-NAME` is the promotion score of resource NAME in every Pacemaker since 1.0, 3.x included.
 */
export async function setAttribute(name: string, node: string, value: string): Promise<void> {
  await tool('attrd_updater', ['-n', name, '-N', node, '-U', value]);
}

/** The same of one that nobody waits for: a few seconds later, so that a failover has no second write of the CIB in it. */
export async function setDampenedAttribute(name: string, node: string, value: string): Promise<void> {
  await tool('attrd_updater', ['-n', name, '-N', node, '-B', value, '-d', '3s']);
}

/** A private one: shared between the nodes' attrd, never in the CIB, so a change of it aborts no transition. */
export async function setPrivateAttribute(name: string, node: string, value: string): Promise<void> {
  await tool('attrd_updater', ['-p', '-n', name, '-N', node, '-U', value]);
}

/** An attribute that does not exist is deleted with success. */
export async function deleteAttribute(name: string, node: string): Promise<void> {
  await tool('attrd_updater', ['-n', name, '-N', node, '-D']);
}

/** @returns undefined when the node has no such attribute, or is not in the cluster now. */
export async function queryAttribute(name: string, node: string): Promise<string | undefined> {
  return (await askAttrd(['-n', name, '-N', node])).get(node);
}

/** The same of all nodes that are in the cluster now; none when the cluster on this node does not say. */
export function queryAttributes(name: string): Promise<ReadonlyMap<string, string>> {
  return askAttrd(['-n', name, '-A']);
}

async function askAttrd(which: readonly string[]): Promise<ReadonlyMap<string, string>> {
  try {
    const output = await tool('attrd_updater', [...which, '-Q', '--output-as=xml']);
    return readAttributes(parseCib(output, 'attrd_updater'));
  } catch {
    return new Map();
  }
}

/** What `attrd_updater --query --output-as=xml` says (Pacemaker 2.1.3 and later), by node. */
export function readAttributes(answer: Element): ReadonlyMap<string, string> {
  const told = descendants(answer, 'attribute').map(({ attributes }) => [
    attributes.get('host') ?? '',
    attributes.get('value') ?? '',
  ]);
  return new Map(told.filter((one): one is [string, string] => one.every((text) => text !== '')));
}
