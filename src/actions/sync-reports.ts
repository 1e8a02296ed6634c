// Each node publishes a private node attribute from which the other nodes choose a matching port and Corosync link.
import { setTimeout as sleep } from 'node:timers/promises';
import * as v from 'valibot';
import { attributeName } from '../common/node-attributes.js';
import { monotonic } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { listeningPorts } from '../host/listening-ports.js';
import { FIRST_SYNC_PORT, LAST_SYNC_PORT } from '../pacemaker/parameters.js';
import { queryAttributes, setPrivateAttribute } from '../pacemaker/tools.js';
import { parseNodeState } from '../state/attribute.js';

const portNumber = v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(65_535));
const syncReport = v.object({
  /** Before the start: the ports of the automatic range that are in use on the node. */
  busy: v.optional(v.array(portNumber)),
  /** After the start: the port and the Corosync link of the instance. */
  port: v.optional(portNumber),
  link: v.optional(v.number()),
});
type SyncReport = v.InferOutput<typeof syncReport>;

/** Reports are advisory, so a failed write does not fail the action. */
export async function publishReport(resource: string, node: string, report: SyncReport): Promise<void> {
  await setPrivateAttribute(attributeName('endpoint', resource), node, JSON.stringify(report)).catch(
    () => undefined,
  );
}

async function readReports(resource: string): Promise<ReadonlyMap<string, SyncReport>> {
  const reports = new Map<string, SyncReport>();
  for (const [node, text] of await queryAttributes(attributeName('endpoint', resource))) {
    const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), syncReport), text);
    if (parsed.success) reports.set(node, parsed.output);
  }
  return reports;
}

/** Returns the report of a running instance, or undefined if none runs. */
export async function runningInstanceReport(
  resource: string,
  exceptNode?: string,
): Promise<SyncReport | undefined> {
  const running = [...(await queryAttributes(attributeName('node_state', resource)))].filter(
    ([peer, state]) => peer !== exceptNode && (parseNodeState(state)?.role ?? 'stopped') !== 'stopped',
  );
  if (running.length === 0) return undefined;
  const reports = await readReports(resource);
  // An instance may have failed to publish its report. The first port is the default.
  return running.map(([peer]) => reports.get(peer)).find(Boolean) ?? { port: FIRST_SYNC_PORT };
}

/** Publishes and returns the ports of the automatic range that are in use on this node's sync address. */
export async function publishBusyPorts(resource: string, node: string, address: string): Promise<number[]> {
  const busy = (await listeningPorts(address)).filter(
    (port) => port >= FIRST_SYNC_PORT && port <= LAST_SYNC_PORT,
  );
  await publishReport(resource, node, { busy });
  return busy;
}

/** Returns the ports that are in use on the peers. Waits briefly, because a probe publishes them in the background. */
export async function busyPortsOf(resource: string, peers: readonly string[]): Promise<number[]> {
  const deadline = monotonic() + limits.publisher_ms;
  for (;;) {
    const reports = await readReports(resource);
    if (peers.every((peer) => reports.has(peer)) || monotonic() >= deadline)
      return peers.flatMap((peer) => reports.get(peer)?.busy ?? []);
    await sleep(limits.shutdown_poll_ms);
  }
}
