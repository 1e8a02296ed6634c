import { monotonic } from '../../common/clock.js';
import { attributeName, type AttributeKey } from '../../common/node-attributes.js';
import type { ClusterStatus } from '../../pacemaker/cluster-status.js';
import { clusterStatus, queryAttributes } from '../../pacemaker/tools.js';

/**
 * Shares the cluster's answers between their readers, because each query spawns a process. The age of an answer counts
 * from the start of its query. A reader that must see every earlier write accepts no age, and gets a new query.
 */
export class ClusterReader {
  readonly #resource: string;
  readonly #answers = new Map<string, { readonly at: number; readonly answer: Promise<unknown> }>();

  constructor(resource: string) {
    this.#resource = resource;
  }

  /** The values on all current members. Empty if the query fails. */
  attribute(key: AttributeKey, max_age_ms = 0): Promise<ReadonlyMap<string, string>> {
    return this.#share(key, max_age_ms, () => queryAttributes(attributeName(key, this.#resource)));
  }

  /** @throws AgentError if the cluster does not answer */
  status(max_age_ms: number): Promise<ClusterStatus> {
    return this.#share('crm_mon', max_age_ms, clusterStatus);
  }

  /** Discards the answer that precedes a write of this node. */
  forget(key: AttributeKey): void {
    this.#answers.delete(key);
  }

  #share<Answer>(key: string, max_age_ms: number, query: () => Promise<Answer>): Promise<Answer> {
    let last = this.#answers.get(key);
    if (!last || monotonic() - last.at >= max_age_ms) last = { at: monotonic(), answer: query() };
    this.#answers.set(key, last);
    return last.answer as Promise<Answer>;
  }
}
