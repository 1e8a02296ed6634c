import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { quote } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { attributeName, NODE_ATTRIBUTES, type AttributeKey } from '../../common/node-attributes.js';
import { GrowingTimeout } from '../../pacemaker/growing-timeout.js';
import {
  deleteAttribute,
  deletePrivateAttribute,
  setAttribute,
  setDampenedAttribute,
  setPrivateAttribute,
} from '../../pacemaker/tools.js';
import type { Launch } from '../../state/launch.js';
import type { AttributeValues } from '../model/desired.js';
import { AttributeReconciler } from './attribute-reconciler.js';
import type { ClusterReader } from './cluster-reader.js';

const WRITERS = {
  immediate: { set: setAttribute, remove: deleteAttribute },
  dampened: { set: setDampenedAttribute, remove: deleteAttribute },
  private: { set: setPrivateAttribute, remove: deletePrivateAttribute },
} as const;

/** On a saturated node, a fixed timeout would kill every attempt, and the retries would keep the node saturated. */
const WRITE_TIMEOUT = { min_ms: limits.cluster_tool_ms, max_ms: limits.attribute_write_max_ms };

const RESTORED = (Object.keys(NODE_ATTRIBUTES) as AttributeKey[]).filter(
  (key) => NODE_ATTRIBUTES[key].is_restored,
);

/** The attributes that carry one message. A late retry would repeat a message that no longer applies. */
type MessageKey = 'outdate_request' | 'outdated' | 'thaw' | 'endpoint';

/** Makes all of the supervisor's writes of node attributes. */
export class OwnAttributes {
  readonly #launch: Pick<Launch, 'resource' | 'node'>;
  readonly #cluster: ClusterReader;
  readonly #log: Logger;
  /** An attribute enters with its first value. Until then, it keeps the value of an earlier supervisor. */
  readonly #reconcilers = new Map<AttributeKey, AttributeReconciler>();
  #turn = 0;

  constructor(launch: Pick<Launch, 'resource' | 'node'>, cluster: ClusterReader, log: Logger) {
    [this.#launch, this.#cluster, this.#log] = [launch, cluster, log];
  }

  /** Only the loop calls this. The changed values are written in the background. */
  write(values: AttributeValues): void {
    for (const key of Object.keys(values) as AttributeKey[]) {
      const value = values[key];
      if (value !== undefined) (this.#reconcilers.get(key) ?? this.#add(key)).want(value);
    }
  }

  /** Null deletes the attribute. @throws AgentError if the update fails */
  send(key: MessageKey, value: string | null, node = this.#launch.node): Promise<void> {
    return this.#update(key, value, node);
  }

  wanted(key: AttributeKey): string | null {
    return this.#reconcilers.get(key)?.wanted ?? null;
  }

  /** Names an attribute that the cluster will never accept with its present value. */
  get rejection(): string | undefined {
    for (const [key, { rejection }] of this.#reconcilers)
      if (rejection !== undefined)
        return `failed to set the node attribute ${attributeName(key, this.#launch.resource)}: ${quote(rejection)}`;
    return undefined;
  }

  /** Waits a limited time for pending writes. @returns whether they are done */
  async settle(keys: readonly AttributeKey[] = [...this.#reconcilers.keys()]): Promise<boolean> {
    const some = keys.flatMap((key) => this.#reconcilers.get(key) ?? []);
    await Promise.all(some.map((one) => one.settle(limits.cluster_tool_ms)));
    return some.every((one) => one.isSettled);
  }

  /** See {@link AttributeReconciler.verify}. */
  async verify(key: AttributeKey, max_age_ms = 0): Promise<boolean> {
    return (await this.#reconcilers.get(key)?.verify(max_age_ms)) ?? true;
  }

  /** Restores the attributes that a restart of Pacemaker has dropped. Waits at most one tick. */
  async restore(): Promise<void> {
    const restored = RESTORED.map((key) => this.verify(key).then(() => this.settle([key])));
    await Promise.race([Promise.all(restored), sleep(limits.tick_ms)]);
  }

  /** Verifies one attribute, and the score every second time. They disappear together, so a mismatch restores all. */
  async verifyNext(): Promise<void> {
    const others = RESTORED.filter((key) => key !== 'score');
    const turn = this.#turn++;
    const key = turn % 2 === 0 ? 'score' : others[((turn - 1) / 2) % others.length];
    if (!(await this.verify(key ?? 'score', limits.verify_ms))) await this.restore();
  }

  #add(key: AttributeKey): AttributeReconciler {
    const { resource, node } = this.#launch;
    const timeout = new GrowingTimeout();
    const reconciler = new AttributeReconciler(
      {
        read: async (max_age_ms) => (await this.#cluster.attribute(key, max_age_ms)).get(node),
        write: (value) =>
          timeout.run(WRITE_TIMEOUT, (timeout_ms) => this.#update(key, value, node, timeout_ms)),
      },
      (message) => {
        this.#log.warn({ attribute: attributeName(key, resource) }, message);
      },
    );
    this.#reconcilers.set(key, reconciler);
    return reconciler;
  }

  async #update(key: AttributeKey, value: string | null, node: string, timeout_ms?: number): Promise<void> {
    const [name, { set, remove }] = [
      attributeName(key, this.#launch.resource),
      WRITERS[NODE_ATTRIBUTES[key].write],
    ];
    await (value === null ? remove(name, node, timeout_ms) : set(name, node, value, timeout_ms));
    this.#cluster.forget(key);
  }
}
