// Determines the addresses and the port that a starting instance uses. All nodes must reach the same result.
import { AgentError, messageOf } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import type { Element } from '../common/xml.js';
import { syncEndpoints, type KnownAddresses, type SyncEndpoints } from '../config/sync-endpoints.js';
import { isCloneInstance, isRunByPacemaker, metaAttribute, resourceName } from '../pacemaker/environment.js';
import {
  FIRST_SYNC_PORT,
  LAST_SYNC_PORT,
  readParameters,
  type ParameterValues,
} from '../pacemaker/parameters.js';
import { vmResources, type VmResource } from '../pacemaker/resources.js';
import {
  PORT_RESERVATION,
  freeSyncPort,
  parsePort,
  reservationOf,
  reservationUpdate,
} from '../pacemaker/sync-ports.js';
import { cib, modifyCib } from '../pacemaker/tools.js';
import { nodeOf } from './node.js';
import { addressesOf } from '../config/sync-addresses.js';
import { busyPortsOf, publishBusyPorts, publishReport, runningInstanceReport } from './sync-reports.js';

export interface Endpoints {
  readonly node: string;
  readonly ends: SyncEndpoints;
  /** The port of every address that has none of its own. */
  readonly port: number | undefined;
  /** Set if the addresses default to a Corosync link. */
  readonly corosync_link: number | undefined;
}

/**
 * @param snapshot the CIB, if the cluster answered
 * @param partial replaces the configured addresses
 * @throws AgentError unavailable: the cluster did not answer, or another start won the race for a port; the caller retries
 */
export async function chooseEndpoints(
  env: Environment,
  values: ParameterValues,
  snapshot: Element | undefined,
  partial?: KnownAddresses,
): Promise<Endpoints> {
  const resource = resourceName(env);
  const node = await nodeOf(env);
  let port = knownPort(env, values);
  const isAutomatic = isCloneInstance(env) && (values.sync_port === undefined || !values.sync_address);
  const running = isAutomatic ? await runningInstanceReport(resource, node) : undefined;
  const known = partial ?? (await addressesOf(values, running?.link));
  if (port === undefined && [...known.addresses.values()].some((one) => one.port === undefined)) {
    // ocf-tester and manual calls reserve nothing, and also work without a cluster.
    port = isAutomatic
      ? await reservePort(resource, node, syncEndpoints(known, undefined, node), running?.port)
      : snapshot && (reservedPort(findVm(snapshot, resource)) ?? choosePort(snapshot, resource, []));
  }
  const ends = syncEndpoints(known, port, node);
  if (isAutomatic) await publishReport(resource, node, { port, link: known.corosync_link });
  return { node, ends, port, corosync_link: known.corosync_link };
}

/** Pacemaker probes every node before the first start. That start can therefore avoid ports that are in use on any node. */
export async function reportPortsAfterProbe(env: Environment): Promise<void> {
  try {
    const values = readParameters(env);
    // Report for a plain primitive too: Pacemaker does not probe again when it becomes a clone.
    if (!isRunByPacemaker(env) || knownPort(env, values) !== undefined) return;
    const node = await nodeOf(env);
    const { listen } = syncEndpoints(await addressesOf(values), undefined, node);
    await publishBusyPorts(resourceName(env), node, listen.address);
  } catch {
    // The start action reports configuration errors.
  }
}

function knownPort(env: Environment, values: ParameterValues): number | undefined {
  return values.sync_port ?? parsePort(metaAttribute(env, PORT_RESERVATION));
}

/** @param portInUse the port of an instance that already runs on another node */
async function reservePort(
  resource: string,
  node: string,
  { listen, peers }: SyncEndpoints,
  portInUse: number | undefined,
): Promise<number> {
  const busy: number[] = [];
  if (portInUse === undefined) {
    const names = peers.map((peer) => peer.node);
    busy.push(...(await publishBusyPorts(resource, node, listen.address)));
    busy.push(...(await busyPortsOf(resource, names)));
  }
  const current = await cib();
  const vm = findVm(current, resource);
  const reserved = reservedPort(vm);
  if (reserved !== undefined) return reserved;
  const port = portInUse ?? choosePort(current, resource, busy);
  if (!vm) return port;
  const failure = await modifyCib(reservationUpdate(current, vm, port)).catch(messageOf);
  // The CIB decides: another node may have won the race, and an update that timed out may still have been applied.
  const winner = reservedPort(findVm(await cib(), resource));
  if (winner !== undefined) return winner;
  throw new AgentError(
    'unavailable',
    `failed to reserve port ${port} in the CIB: set the parameter sync_port (${failure ?? 'the update was lost'})`,
  );
}

function findVm(root: Element, resource: string): VmResource | undefined {
  return vmResources(root).find(({ id }) => id === resource);
}

function reservedPort(vm: VmResource | undefined): number | undefined {
  const text = vm && reservationOf(vm);
  const port = parsePort(text);
  if (!vm || text === undefined || port !== undefined) return port;
  throw new AgentError(
    'bad-parameter',
    `${PORT_RESERVATION} is not a port number. Remove it: pcs resource meta ${vm.id} ${PORT_RESERVATION}=`,
  );
}

function choosePort(root: Element, resource: string, busy: readonly number[]): number {
  const port = freeSyncPort(root, resource, busy);
  if (port !== undefined) return port;
  throw new AgentError(
    'bad-parameter',
    `all ports from ${FIRST_SYNC_PORT} to ${LAST_SYNC_PORT} are in use. Run: pcs resource update ${resource} sync_port=PORT`,
  );
}
