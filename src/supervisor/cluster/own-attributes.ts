import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { limits } from '../../common/limits.js';
import { attributeName, NODE_ATTRIBUTES, type AttributeKey } from '../../common/node-attributes.js';
import {
  deleteAttribute,
  deletePrivateAttribute,
  queryAttribute,
  setAttribute,
  setDampenedAttribute,
  setPrivateAttribute,
} from '../../pacemaker/tools.js';
import type { Launch } from '../../state/launch.js';
import { AttributeReconciler, AttributeVerifier } from './attribute-reconciler.js';

const WRITERS = {
  immediate: { set: setAttribute, remove: deleteAttribute },
  dampened: { set: setDampenedAttribute, remove: deleteAttribute },
  private: { set: setPrivateAttribute, remove: deletePrivateAttribute },
} as const;

const KEYS = Object.keys(NODE_ATTRIBUTES) as AttributeKey[];

/** This node's attributes of one VM. A reconciler runs no tool until its first `want`. */
export class OwnAttributes {
  readonly of: Readonly<Record<AttributeKey, AttributeReconciler>>;
  readonly #restored: readonly AttributeReconciler[];
  readonly #verifier: AttributeVerifier;

  constructor({ resource, node }: Pick<Launch, 'resource' | 'node'>, log: Logger) {
    const reconciler = (key: AttributeKey) => {
      const [name, { set, remove }] = [attributeName(key, resource), WRITERS[NODE_ATTRIBUTES[key].write]];
      return new AttributeReconciler(
        {
          read: () => queryAttribute(name, node),
          set: (value) => set(name, node, value),
          remove: () => remove(name, node),
        },
        (message) => {
          log.warn({ attribute: name }, message);
        },
      );
    };
    this.of = Object.fromEntries(KEYS.map((key) => [key, reconciler(key)])) as OwnAttributes['of'];
    this.#restored = KEYS.filter((key) => NODE_ATTRIBUTES[key].is_restored).map((key) => this.of[key]);
    const { score } = this.of;
    this.#verifier = new AttributeVerifier(score, ...this.#restored.filter((one) => one !== score));
  }

  /** Restores the attributes that a restart of Pacemaker has dropped. Waits at most one tick. */
  async restore(): Promise<void> {
    const restored = this.#restored.map(async (reconciler) => {
      await reconciler.verify();
      await reconciler.settle(limits.tick_ms);
    });
    await Promise.race([Promise.all(restored), sleep(limits.tick_ms)]);
  }

  /** See {@link AttributeVerifier}. */
  verifyNext(): Promise<void> {
    return this.#verifier.next();
  }
}
