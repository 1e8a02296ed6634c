// Chooses the parameter values and the endpoints of a starting instance.
//
// If no guest runs, they are the configured ones, and an invalid value fails the start. Otherwise the instance must be able
// to hold a replica. It takes the cold-boot parameters from the running guest, and replaces each unusable value with one
// that has worked. Its supervisor then reports the differences. A sync address that the host lacks never fails the start.
// Neither does a name that does not resolve, unless it is the node's own name at its first start.
import { once } from 'node:events';
import { access } from 'node:fs/promises';
import { createServer } from 'node:net';
import { attributeName } from '../common/node-attributes.js';
import { bounded } from '../common/bounded.js';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { descendants, type Element } from '../common/xml.js';
import { UnresolvedNameError } from '../config/resolve-hosts.js';
import { checkScripts } from '../config/scripts.js';
import { nodesOf } from '../config/sync-addresses.js';
import type { KnownAddresses, SyncEndpoints } from '../config/sync-endpoints.js';
import { checkSyncKey } from '../config/sync-key.js';
import { lacksAddress } from '../host/local-address.js';
import { isRunByPacemaker } from '../pacemaker/environment.js';
import {
  coldBootNames,
  parameterNames,
  pickTexts,
  syntaxError,
  textsOf,
  valuesOf,
  withTexts,
  type ParameterTexts,
} from '../pacemaker/parameter-texts.js';
import type { ParameterName, ParameterValues } from '../pacemaker/parameters.js';
import { vmResources } from '../pacemaker/resources.js';
import { queryAttributes } from '../pacemaker/tools.js';
import { parseNodeState } from '../state/attribute.js';
import { readSettingsRecord, type SettingsRecord } from '../state/settings-record.js';
import { ADDRESS_NAMES } from '../supervisor/settings/apply-settings.js';
import { ClusterReader } from '../supervisor/cluster/cluster-reader.js';
import { guestInstance, queryInstances } from '../supervisor/settings/peer-settings.js';
import { chooseEndpoints, type Endpoints } from './choose-endpoints.js';
import { nodeOf } from './node.js';
import { retryUntil } from './retry.js';

export interface StartParameters {
  readonly texts: ParameterTexts;
  /** The cold-boot parameters whose value on this node does not follow the other nodes. */
  readonly local: readonly ParameterName[];
  /** Set if a guest runs: the values of its node, and the last settings of this node. */
  readonly running?: { readonly values: ParameterTexts; readonly last: SettingsRecord | undefined };
}

type Check = readonly [names: readonly ParameterName[], check: (values: ParameterValues) => Promise<unknown>];

const CHECKS: readonly Check[] = [
  [['transport', 'key'], async ({ transport, key }) => transport === 'plain' || (await checkSyncKey(key))],
  [['monitor_scripts'], (values) => checkScripts('monitor_scripts', values)],
  [['host_scripts'], (values) => checkScripts('host_scripts', values)],
];

export async function chooseParameters(
  paths: ResourcePaths,
  env: Environment,
  cib: Element | undefined,
): Promise<StartParameters> {
  const { resource } = paths;
  const configured = textsOf(env);
  const local: ParameterName[] = cib && hasRules(cib, resource) ? ['config', 'tracker'] : [];
  const guest = isRunByPacemaker(env)
    ? guestInstance(await queryInstances(new ClusterReader(resource)), await nodeOf(env))?.settings
    : undefined;
  if (!guest) return { texts: configured, local };
  // The operator may have renamed the file.
  if (await isMissing(resource, guest.values)) local.push('config');
  const inherited = coldBootNames.filter((name) => !local.includes(name));
  const last = await readLastSettings(paths.state_dir);
  const invalid = parameterNames.filter((name) => syntaxError(name, configured) !== undefined);
  let texts = { ...configured, ...pickTexts(guest.values, [...inherited, ...invalid]) };
  for (const [names, check] of CHECKS) {
    const usable = await firstUsable([texts, guest.values, last?.values], async (source) => {
      const candidate = { ...texts, ...pickTexts(source, names) };
      await check(valuesOf(resource, candidate));
      return candidate;
    }).catch(() => undefined);
    texts = usable ?? texts;
  }
  // The running guest has rejected boot_elsewhere=true if it has a replicated disk.
  if (/replicated/i.test(texts['disk_mode'] ?? ''))
    texts = { ...texts, ...pickTexts(guest.values, ['boot_elsewhere']) };
  return { texts, local, running: { values: guest.values, last } };
}

function readLastSettings(state_dir: string): Promise<SettingsRecord | undefined> {
  const reading = bounded('reading settings.json', readSettingsRecord(state_dir), limits.disk_stuck_ms);
  return reading.catch(() => undefined);
}

type ChosenEndpoints = Endpoints & {
  /** The parameter values that produce the endpoints. */
  readonly texts: ParameterTexts;
  /** The configured nodes, if some of their names do not resolve. */
  readonly nodes?: readonly string[];
};

/** @throws AgentError as `chooseEndpoints` */
export async function chooseUsableEndpoints(
  { resource, state_dir }: ResourcePaths,
  env: Environment,
  { texts, running }: StartParameters,
  cib: Element | undefined,
  deadline: number,
): Promise<ChosenEndpoints> {
  const node = await nodeOf(env);
  const withAddresses = (source: ParameterTexts) => ({ ...texts, ...pickTexts(source, ADDRESS_NAMES) });
  const choose = async (chosen: ParameterTexts, partial?: KnownAddresses) => ({
    ...(await retryUntil(
      () => chooseEndpoints(withTexts(env, chosen), valuesOf(resource, chosen), cib, partial),
      deadline,
    )),
    texts: chosen,
  });
  const restore = (last: SettingsRecord) => ({
    ...{ node, ends: last.ends, port: last.port, corosync_link: undefined },
    texts: withAddresses(last.values),
  });
  try {
    const configured = () => choose(texts);
    if (!running) return await configured();
    const { last, values } = running;
    const previous = last && (() => Promise.resolve(restore(last)));
    return await chooseListenable(configured, previous, () => choose(withAddresses(values)));
  } catch (error) {
    // The name server may be a guest. The supervisor applies the configured addresses once they resolve.
    if (!(error instanceof UnresolvedNameError)) throw error;
    const last = await readLastSettings(state_dir);
    if (!last && !error.resolved.has(node)) throw error;
    const partial = { addresses: error.resolved, from: 'the resolver', is_partial: true } as const;
    const nodes = await retryUntil(() => nodesOf(valuesOf(resource, texts)), deadline);
    return { ...(last ? restore(last) : await choose(texts, partial)), nodes };
  }
}

type Choice = () => Promise<ChosenEndpoints>;

/** @param inherited uses the parameters of the running guest */
async function chooseListenable(
  configured: Choice,
  previous: Choice | undefined,
  inherited: Choice,
): Promise<ChosenEndpoints> {
  try {
    return await firstUsable([configured, previous, inherited], async (choice) => {
      const chosen = await choice();
      await checkListen(chosen.ends.listen);
      return chosen;
    });
  } catch (error) {
    if (error instanceof UnresolvedNameError) throw error;
    // The engine waits for a missing address. The previous one comes first, because the configured one may be mistyped.
    return await firstUsable([previous, configured], async (choice) => {
      const chosen = await choice();
      if (await lacksAddress(chosen.ends.listen.address)) return chosen;
      throw error;
    });
  }
}

/** The peers for the fencing decisions. A node that has lost its sync address may still have the newest disks. */
export async function peersAtStart(
  resource: string,
  me: string,
  { ends: { peers }, nodes = [] }: ChosenEndpoints,
): Promise<string[]> {
  const states = [...(await queryAttributes(attributeName('node_state', resource)))];
  const former = states.filter(([node, text]) => node !== me && (parseNodeState(text)?.generation ?? 0) > 0);
  const configured = nodes.filter((node) => node !== me);
  return [...new Set([...peers.map(({ node }) => node), ...configured, ...former.map(([node]) => node)])];
}

/** @throws the error of the first candidate, if all fail */
async function firstUsable<Candidate, Result>(
  candidates: readonly (Candidate | undefined)[],
  use: (candidate: Candidate) => Promise<Result>,
): Promise<Result> {
  const errors: unknown[] = [];
  for (const candidate of candidates) {
    try {
      if (candidate !== undefined) return await use(candidate);
    } catch (error) {
      errors.push(error);
    }
  }
  throw errors[0];
}

/** @throws AgentError bad-config */
async function checkListen({ address, port }: SyncEndpoints['listen']): Promise<void> {
  const server = createServer().listen(port, address);
  try {
    await once(server, 'listening');
  } catch (error) {
    throw new AgentError(
      'bad-config',
      `cannot listen on ${address} port ${port} (${systemCodeOf(error) ?? messageOf(error)}): correct this node's sync address or sync_port`,
      { cause: error },
    );
  }
  server.close();
}

/** Rules can give each node its own value of a parameter. */
function hasRules(cib: Element, resource: string): boolean {
  const { primitive } = vmResources(cib).find(({ id }) => id === resource) ?? {};
  const sets = primitive?.children.filter(({ name }) => name === 'instance_attributes') ?? [];
  return sets.some((set) => descendants(set, 'rule').length > 0);
}

async function isMissing(resource: string, texts: ParameterTexts): Promise<boolean> {
  return await access(valuesOf(resource, pickTexts(texts, ['config'])).config).then(
    () => false,
    () => true,
  );
}
