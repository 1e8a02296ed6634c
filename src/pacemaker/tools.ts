import { setImmediate } from 'node:timers/promises';
import { execa } from 'execa';
import { AgentError, quote } from '../common/error.js';
import { limits } from '../common/limits.js';
import { descendants, type Element } from '../common/xml.js';
import { fromAscii, toAscii, toAsciiXml } from './ascii.js';
import { parseCib } from './cib.js';
import { readClusterStatus, withWholeReasons, type ClusterStatus } from './cluster-status.js';
import { lastFencings, type FencingRecord } from './fencing-history.js';
import { ToolTimeoutError } from './growing-timeout.js';
import { sharedQuery } from './shared-query.js';

/** Spawn errors for a missing or non-executable program. */
const NOT_INSTALLED: readonly (string | undefined)[] = ['ENOENT', 'EACCES'];

const CRM_EX_USAGE = 64;

/** The installed version of a tool does not accept the options. */
export class ToolUsageError extends AgentError {}

/** For a missing attribute, attrd_updater exits with CRM_EX_CONFIG, or with CRM_EX_NOSUCH in early 2.1 releases. */
const NO_ATTRIBUTE: readonly (number | undefined)[] = [78, 105];

/** No node has the queried attribute. */
export class NoAttributeError extends AgentError {}

/**
 * Set while a tool has started in this turn of the event loop. The start of a process blocks the loop. If the queries for
 * many VMs started in one turn, the first ones would time out before this process has read their answers.
 */
let endOfTurn: Promise<void> | undefined;

/**
 * Runs a cluster tool with a timeout, so that an unresponsive cluster cannot block the supervisor.
 * @param timeout in milliseconds, or 0 for none
 * @throws AgentError missing-requirement: the tool is not installed; unavailable: it failed or timed out
 */
export async function tool(
  name: string,
  args: readonly string[],
  maxBuffer: number = limits.cib_bytes,
  timeout: number = limits.cluster_tool_ms,
  cancelSignal?: AbortSignal,
): Promise<string> {
  while (endOfTurn) await endOfTurn;
  endOfTurn = setImmediate().then(() => {
    endOfTurn = undefined;
  });
  const ascii = args.map((arg, at) => (args[at - 1] === '--xml-text' ? toAsciiXml(arg) : arg));
  const result = await execa(name, ascii, {
    reject: false,
    stdin: 'ignore',
    // If this variable is set, attrd_updater queries only the local node.
    env: { OCF_RESKEY_CRM_meta_on_node: undefined },
    timeout,
    killSignal: 'SIGKILL',
    maxBuffer,
    ...(cancelSignal && { cancelSignal }),
  });
  if (result.failed) {
    // The tool's own message comes first, because Pacemaker truncates exit reasons.
    const why = result.timedOut ? `did not answer within ${timeout} ms` : result.shortMessage;
    const message = `${name} failed: ${[result.stderr.trim(), why].filter(Boolean).join('; ')}`;
    if (result.exitCode === CRM_EX_USAGE) throw new ToolUsageError('unavailable', message);
    if (name === 'attrd_updater' && NO_ATTRIBUTE.includes(result.exitCode))
      throw new NoAttributeError('unavailable', message);
    if (result.timedOut) throw new ToolTimeoutError('unavailable', message);
    const code = NOT_INSTALLED.includes(result.code) ? 'missing-requirement' : 'unavailable';
    throw new AgentError(code, message, { cause: result.cause });
  }
  return result.stdout;
}

/** Like `tool`, for a query whose answer is the same for all VMs of this node. See `shared-query.ts`. */
export function nodeQuery(
  name: string,
  args: readonly string[],
  timeout_ms: number = limits.cluster_tool_ms,
): Promise<string> {
  const run = (remaining_ms: number): Promise<string> => tool(name, args, limits.cib_bytes, remaining_ms);
  return sharedQuery({ command: [name, ...args], timeout_ms, run });
}

/** @throws AgentError if the cluster does not answer */
export async function nodeName(): Promise<string> {
  return readNodeName(await tool('crm_node', ['-n']));
}

/** @throws AgentError if the name is empty or contains control characters */
export function readNodeName(output: string): string {
  const name = output.trim();
  if (name === '') throw new AgentError('unavailable', 'crm_node -n printed no name: is Pacemaker running?');
  if (/\p{Cc}/u.test(name))
    throw new AgentError('missing-requirement', `crm_node -n printed an invalid node name: ${quote(name)}`);
  return name;
}

/** The nodes section of the CIB. @throws AgentError if the cluster does not answer */
export async function cibNodes(): Promise<Element> {
  return parseCib(await nodeQuery('cibadmin', ['--query', '--scope', 'nodes']));
}

/** Merges `xml` into the element that `xpath` selects. @throws AgentError if nothing matches or the cluster rejects the update */
export async function modifyCib({
  xpath,
  xml,
}: {
  readonly xpath: string;
  readonly xml: string;
}): Promise<undefined> {
  await tool(
    'cibadmin',
    ['--modify', '--xpath', xpath, '--xml-text', xml],
    limits.cib_bytes,
    limits.whole_cib_ms,
  );
}

/** Sets a utilization attribute if its value differs. @throws AgentError if the update fails */
export async function setUtilization(resource: string, name: string, value: string): Promise<void> {
  const which = ['--resource', resource, '--utilization'];
  const now = await tool('crm_resource', [...which, '--get-parameter', name]).catch(() => '');
  if (now.trim() === value) return;
  // Without --force, crm_resource writes to the clone, which cannot have utilization attributes.
  await tool('crm_resource', [...which, '--force', '--set-parameter', name, '--parameter-value', value]);
}

/** The local copy of the CIB. @throws AgentError if the cluster does not answer */
export async function cib(): Promise<Element> {
  return parseCib(await nodeQuery('cibadmin', ['--query'], limits.whole_cib_ms));
}

/** The configuration section of the CIB. @throws AgentError if the cluster does not answer */
export async function cibConfiguration(): Promise<Element> {
  const args = ['--query', '--scope', 'configuration'];
  return parseCib(await nodeQuery('cibadmin', args, limits.whole_cib_ms));
}

/** The status of all nodes and resources. @throws AgentError if the cluster does not answer */
export async function clusterStatus(): Promise<ClusterStatus> {
  const output = await nodeQuery('crm_mon', ['--one-shot', '--output-as=xml'], limits.whole_cib_ms);
  return await withWholeReasons(readClusterStatus(parseCib(output, 'crm_mon')), queryAttributes);
}

/** Corosync's runtime configuration, one key per line. @throws AgentError if Corosync does not answer */
export async function corosyncMap(): Promise<string> {
  return await nodeQuery('corosync-cmapctl', []);
}

/**
 * The devices that the local fencer would use for a node. The fencer first asks each device that has no host list.
 * @throws AgentError if the fencer does not answer
 */
export async function fencersOf(node: string): Promise<readonly string[]> {
  const args = ['--list', node, '--output-as=xml'];
  const output = await tool('stonith_admin', args, limits.cib_bytes, limits.cluster_tool_max_ms);
  return descendants(parseCib(output, 'stonith_admin'), 'item').map(({ text }) => text);
}

/**
 * The cluster-wide fencing history. The local fencer does not outlive the CIB manager, and fetches the history from its
 * peers at start-up.
 * @throws AgentError if the fencer does not answer
 */
export async function fencingHistory(timeout_ms?: number): Promise<Element> {
  // Without --verbose, stonith_admin prints only one event in total.
  const args = ['--history', '*', '--verbose', '--output-as=xml'];
  return parseCib(await nodeQuery('stonith_admin', args, timeout_ms), 'stonith_admin');
}

/** The last fencing result of each node, for display. Empty if the fencer does not answer. */
export async function fencingRecords(): Promise<ReadonlyMap<string, FencingRecord>> {
  return await fencingHistory().then(lastFencings, () => new Map<string, never>());
}

/** The node whose controller answers as the DC, if any does. */
export async function lookUpDc(): Promise<string | undefined> {
  const looked = await nodeQuery('crmadmin', ['--dc_lookup']).catch(() => '');
  return /(?:^|: )(\S+)\s*$/.exec(looked.trim())?.[1];
}

/** Whether this node has quorum. Returns false if the query fails. */
export async function hasQuorum(): Promise<boolean> {
  try {
    return (await nodeQuery('crm_node', ['-q'])).trim() === '1';
  } catch {
    return false;
  }
}

/** Makes a function that sets a node attribute with the arguments of attrd_updater that `argsOf` returns. */
function attributeSetter(argsOf: (target: readonly string[], value: string) => readonly string[]) {
  return async (name: string, node: string, value: string, timeout_ms?: number): Promise<void> => {
    const args = argsOf(['-n', name, '-N', node], toAscii(value));
    await tool('attrd_updater', args, limits.cib_bytes, timeout_ms);
  };
}

/**
 * Sets a transient node attribute, which is deleted when the node leaves. `master-NAME` is the promotion score of
 * resource NAME in Pacemaker 1.0 to 3.x.
 */
export const setAttribute = attributeSetter((target, value) => [...target, '-U', value]);

/** Sets an attribute with a delay, which keeps the CIB write out of a failover. */
export const setDampenedAttribute = attributeSetter((target, value) => [...target, '-B', value, '-d', '3s']);

/** Sets a private attribute. It is not written to the CIB, so a change does not abort a transition. */
export const setPrivateAttribute = attributeSetter((target, value) => ['-p', ...target, '-U', value]);

/** Also succeeds if the attribute does not exist. */
export async function deleteAttribute(name: string, node: string, timeout_ms?: number): Promise<void> {
  await tool('attrd_updater', ['-n', name, '-N', node, '-D'], limits.cib_bytes, timeout_ms);
}

/** attrd creates an unknown attribute to delete it. Without `-p`, it would then write all later values to the CIB. */
export async function deletePrivateAttribute(name: string, node: string, timeout_ms?: number): Promise<void> {
  await tool('attrd_updater', ['-p', '-n', name, '-N', node, '-D'], limits.cib_bytes, timeout_ms);
}

/** @returns undefined when the node has no such attribute, or is not in the cluster now. */
export async function queryAttribute(name: string, node: string): Promise<string | undefined> {
  return (await queryAttrd(['-n', name, '-N', node])).get(node);
}

/** The values on all current members. Empty if the query fails. */
export function queryAttributes(name: string): Promise<ReadonlyMap<string, string>> {
  return queryAttrd(['-n', name, '-A']);
}

/**
 * A failed attribute query looks like a missing attribute, so this check must pass before an instance starts.
 * @throws AgentError missing-requirement: attrd_updater has no XML output
 */
export async function requireAttributeQueries(): Promise<void> {
  await tool('attrd_updater', ['--output-as=xml', '--version']).catch((error: unknown) => {
    if (!(error instanceof ToolUsageError)) return;
    const message = 'attrd_updater has no option --output-as: install Pacemaker 2.1.3 or later on this node';
    throw new AgentError('missing-requirement', message, { cause: error });
  });
}

/** Like `queryAttribute`, but a failed query differs from a missing attribute. @throws AgentError if attrd does not answer */
export async function requireAttribute(name: string, node: string): Promise<string | undefined> {
  return (await askAttrd(['-n', name, '-N', node]).catch(noneIfMissing)).get(node);
}

/** Like `queryAttributes`, but a failed query differs from a missing attribute. @throws AgentError if attrd does not answer */
export function requireAttributes(name: string): Promise<ReadonlyMap<string, string>> {
  return askAttrd(['-n', name, '-A']).catch(noneIfMissing);
}

function noneIfMissing(error: unknown): ReadonlyMap<string, string> {
  if (error instanceof NoAttributeError) return new Map();
  throw error;
}

async function askAttrd(which: readonly string[]): Promise<ReadonlyMap<string, string>> {
  const output = await tool('attrd_updater', [...which, '-Q', '--output-as=xml']);
  return readAttributes(parseCib(output, 'attrd_updater'));
}

function queryAttrd(which: readonly string[]): Promise<ReadonlyMap<string, string>> {
  return askAttrd(which).catch(() => new Map<string, never>());
}

/** Parses `attrd_updater --query --output-as=xml` (Pacemaker 2.1.3 and later) into values by node. */
export function readAttributes(answer: Element): ReadonlyMap<string, string> {
  const pairs = descendants(answer, 'attribute').map(({ attributes }) => [
    attributes.get('host') ?? '',
    fromAscii(attributes.get('value') ?? ''),
  ]);
  return new Map(pairs.filter((one): one is [string, string] => one.every((text) => text !== '')));
}
