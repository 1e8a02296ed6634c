// Applies the addresses and the transport of the sync link to the running engine.
import { isDeepStrictEqual } from 'node:util';
import { AgentError } from '../../common/error.js';
import { transportOf } from '../../config/engine-spec.js';
import { addressesOf, type NodeReader } from '../../config/sync-addresses.js';
import { syncEndpoints, type SyncEndpoints } from '../../config/sync-endpoints.js';
import { checkSyncKey } from '../../config/sync-key.js';
import type { EngineStatus } from '../../engine/messages.js';
import { namesOfNodes } from '../../pacemaker/cib.js';
import type { ParameterValues } from '../../pacemaker/parameters.js';
import { vmResources } from '../../pacemaker/resources.js';
import { parsePort, reservationOf } from '../../pacemaker/sync-ports.js';
import { cib, cibNodes } from '../../pacemaker/tools.js';
import type { SettingsRecord } from '../../state/settings-record.js';
import { readSyncRecord, writeSyncRecord } from '../../state/sync-record.js';
import { peersToDial, peersToFence, type BootSettings } from './decide-peers.js';
import type { LiveEngine, LiveEngineParts } from './live-engine.js';
import type { Instances } from './peer-settings.js';
import type { OwnAttributes } from '../cluster/own-attributes.js';

export interface LinkContext extends LiveEngineParts {
  readonly attributes: OwnAttributes;
  readonly engine: LiveEngine;
  readonly status: EngineStatus | undefined;
  readonly instances: Instances;
  readonly own: BootSettings;
  readonly readNodes: NodeReader;
  /** The engine must dial no peer, because protection is turned off. */
  readonly withholds_peers: boolean;
  /** The settings before this change. */
  readonly record: SettingsRecord;
}

/** @throws AgentError if the key is unusable or the engine refuses */
export async function applyTransport(
  context: LinkContext,
  values: ParameterValues,
): Promise<Partial<SettingsRecord>> {
  const { engine, record } = context;
  const transport = transportOf(values);
  const key = transport.kind === 'tls' ? await checkSyncKey(transport.key) : undefined;
  await engine.setLink({ transport }, key !== undefined && record.key !== undefined && key !== record.key);
  return { key };
}

/**
 * Reads the addresses from their source and applies them.
 * @param isChanged the parameters differ from those in effect
 * @throws AgentError if the addresses are invalid or unavailable, or the engine cannot listen
 */
export async function applyAddresses(
  context: LinkContext,
  values: ParameterValues,
  isChanged: boolean,
): Promise<Partial<SettingsRecord>> {
  const { paths, launch, record } = context;
  const before = await readSyncRecord(paths);
  const reserved =
    isChanged && values.sync_port === undefined ? await reservedPort(launch.resource) : undefined;
  const port = values.sync_port ?? reserved ?? record.port ?? before?.default_port ?? record.ends.listen.port;
  const known = await addressesOf(values, undefined, context.readNodes);
  const ends = syncEndpoints(known, port, launch.node);
  await applyEndpoints(context, ends);
  const after = { ...ends.listen, corosync_link: known.corosync_link ?? null, default_port: port };
  if (!isDeepStrictEqual(after, before)) {
    await writeSyncRecord(paths, after);
    const report = JSON.stringify({ port, link: known.corosync_link });
    await context.attributes.send('endpoint', report).catch(() => undefined);
  }
  return { ends, port };
}

/** A node enters the fencing decisions before the engine can give it a replica. */
export async function applyEndpoints(context: LinkContext, { listen, peers }: SyncEndpoints): Promise<void> {
  const { launch, engine, status, instances, own } = context;
  const before = await engine.spec();
  const { node: me, peers: known } = launch;
  const configured = peers.map(({ node }) => node);
  const hasLeft = status?.state === 'empty' && known.some((node) => !configured.includes(node));
  const members = hasLeft ? await cibNodes().then(namesOfNodes, () => undefined) : undefined;
  const toFence = peersToFence({ me, known, configured, members, instances, engine: status });
  await engine.setLaunch({ peers: [...new Set([...known, ...toFence])] });
  // A running instance with unknown settings may have rejected its new endpoint, so the engine keeps the last one.
  const current = peers.map((peer) => {
    const isFixed = instances.has(peer.node) && !instances.get(peer.node)?.settings;
    return (isFixed ? before.peers.find(({ node }) => node === peer.node) : undefined) ?? peer;
  });
  const toDial = context.withholds_peers ? [] : peersToDial(launch.resource, current, own, instances);
  try {
    await engine.setLink({ listen, peers: [...toDial] });
  } catch (error) {
    // A mistyped node name must not block cold boots. After a timeout, the engine may still apply the list.
    if (!(error instanceof AgentError) || error.code !== 'timeout') await engine.setLaunch({ peers: known });
    throw error;
  }
  await engine.setLaunch({ peers: toFence });
}

async function reservedPort(resource: string): Promise<number | undefined> {
  const vm = vmResources(await cib()).find(({ id }) => id === resource);
  return parsePort(vm && reservationOf(vm));
}
