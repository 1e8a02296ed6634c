// Each instance publishes the settings that it uses in a private node attribute. They can differ from the configuration,
// because a node may have rejected a change or may not have received it yet.
// The primary therefore dials the published endpoint, and a starting secondary takes the published cold-boot parameters.
import * as v from 'valibot';
import { parseNodeState, type NodeState } from '../../state/attribute.js';
import type { ClusterReader } from '../cluster/cluster-reader.js';

/** How a node's domain XML compares with the one that its instance started with. `unusable`: it is missing or invalid. */
const domainState = v.picklist(['current', 'edited', 'unusable']);
export type DomainState = v.InferOutput<typeof domainState>;

const publishedSettings = v.object({
  listen: v.object({ address: v.string(), port: v.number() }),
  values: v.record(v.string(), v.optional(v.string())),
  /** The cold-boot parameters that must be equal on both nodes of a guest. */
  shared: v.array(v.string()),
  domain: v.fallback(v.optional(domainState), undefined),
  /**
   * What the instance presents in its next handshake: the fingerprint of its public key, or `plain`. The engine logs that
   * fingerprint too. Missing if the key is unusable, and for an instance of release 0.8.0.
   */
  credential: v.optional(v.string()),
  /** Always true. Without it, a peer of release 0.8.0 reports a false hazard about the Hyper-V clock. */
  vcpu_records: v.optional(v.boolean()),
});
export type PublishedSettings = v.InferOutput<typeof publishedSettings>;

export interface Instance {
  readonly role: NodeState['role'];
  /** Undefined if the instance has not published them yet, or the query has failed. */
  readonly settings: PublishedSettings | undefined;
}

/** The running instances, by node. Empty if the cluster does not answer. */
export type Instances = ReadonlyMap<string, Instance>;

export function parseSettings(text: string | undefined): PublishedSettings | undefined {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), publishedSettings), text);
  return parsed.success ? parsed.output : undefined;
}

export async function queryInstances(cluster: ClusterReader, max_age_ms = 0): Promise<Instances> {
  const [states, published] = await Promise.all([
    cluster.attribute('node_state', max_age_ms),
    cluster.attribute('settings'),
  ]);
  const instances = new Map<string, Instance>();
  for (const [node, text] of states) {
    const role = parseNodeState(text)?.role ?? 'stopped';
    if (role !== 'stopped') instances.set(node, { role, settings: parseSettings(published.get(node)) });
  }
  return instances;
}

/** Returns the instance on another node that runs the guest, or else one that holds a copy of it. Pure. */
export function guestInstance(instances: Instances, me: string): Instance | undefined {
  const others = [...instances].filter(([node]) => node !== me).map(([, instance]) => instance);
  return others.find(({ role }) => role === 'primary') ?? others.find(({ role }) => role === 'replica');
}
