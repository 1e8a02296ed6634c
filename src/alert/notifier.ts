// Reads the evidence on one VM, and sends one recipient the messages that are due.
import { monotonic, wallClock } from '../common/clock.js';
import { attributeName } from '../common/node-attributes.js';
import { pathsOf, type Environment } from '../common/paths.js';
import { readHistory } from '../history/record.js';
import { explainAbsence } from '../monitoring/explain-absence.js';
import { evidenceOf, protectionOf, readOverview, type Protection } from '../monitoring/overview.js';
import type { ClusterStatus } from '../pacemaker/cluster-status.js';
import { withClusterLock } from './cluster-lock.js';
import { decide, type Decision, type Severity } from './decide.js';
import { messageOfNotice, type Message } from './message.js';
import { ToldAttribute, type ToldRecord } from './told.js';

export interface NotifierOptions {
  readonly env: Environment;
  readonly node: string;
  readonly recipient_key: string;
  /** Without a record, the events up to this time count as old. */
  readonly old_until_ms: number;
  readonly send: (message: Message) => Promise<void>;
}

export class Notifier {
  readonly #options: NotifierOptions;
  readonly #resource: string;
  #seen: { readonly severity: Severity; readonly since: number } | undefined;

  constructor(options: NotifierOptions, resource: string) {
    this.#options = options;
    this.#resource = resource;
  }

  /**
   * @returns whether the VM needs another check even if no event follows
   * @throws AgentError if the cluster does not answer, and what `send` throws
   */
  async check(cluster: ClusterStatus): Promise<boolean> {
    const { recipient_key, node } = this.#options;
    // Without a DC, Pacemaker lists even this node as offline.
    const peers = cluster.nodes.filter(({ name, online, unclean }) => name !== node && online && !unclean);
    const attribute = new ToldAttribute(recipient_key, this.#resource, [
      node,
      ...peers.map(({ name }) => name),
    ]);
    const { newest, is_complete } = await attribute.read();
    const { notices, is_pending } = await this.#decide(newest, roughProtection(this.#resource, cluster));
    if (notices.length === 0 && is_complete) return is_pending;
    return (await withClusterLock(recipient_key, node, () => this.#notify(attribute))) ?? true;
  }

  /** Reads everything again, because another node may have sent the messages meanwhile. */
  async #notify(attribute: ToldAttribute): Promise<boolean> {
    const { env, send } = this.#options;
    const { newest, is_complete } = await attribute.read();
    let record = newest ?? this.#firstRecord();
    // If a message fails, the next run finds its incident through this record.
    if (!is_complete) await attribute.write(record);
    const { cluster, vms } = await explainAbsence(await readOverview(env, this.#resource));
    const [vm] = vms;
    if (!vm || typeof cluster === 'string') return true;
    const { notices, is_pending } = await this.#decide(record, vm.protection);
    for (const notice of notices) {
      await send(messageOfNotice(notice, vm, wallClock()));
      record = { ...notice.told, serial: record.serial + 1 };
      await attribute.write(record);
    }
    return is_pending;
  }

  async #decide(record: ToldRecord | undefined, protection: Protection): Promise<Decision> {
    const current = protection.protected ? 'none' : protection.primary === null ? 'down' : 'unprotected';
    if (this.#seen?.severity !== current) this.#seen = { severity: current, since: monotonic() };
    const current_for_ms = monotonic() - this.#seen.since;
    const history = await readHistory(pathsOf(this.#resource, this.#options.env));
    return decide({
      told: record ?? this.#firstRecord(),
      history,
      current,
      current_for_ms,
      now_ms: wallClock(),
    });
  }

  #firstRecord(): ToldRecord {
    return { serial: 0, severity: 'none', until_ms: this.#options.old_until_ms };
  }
}

/** Needs no further query. It lags a few seconds behind, and lacks the reasons. Pure. */
function roughProtection(resource: string, cluster: ClusterStatus): Protection {
  const published = cluster.attributes
    .filter(({ name }) => name === attributeName('status', resource))
    .map(({ node, value }) => ({ node, status: value, condition: undefined }));
  return protectionOf(evidenceOf(resource, cluster, undefined, published));
}
