// Finds out, while a pair is connected, whether this node could connect to the other one again.
//
// The finding is a hazard. It changes no score and no monitor result, because the replica can still take over.
import { isDeepStrictEqual } from 'node:util';
import { SerialQueue } from '../../common/serial-queue.js';
import type { SyncEndpoints } from '../../config/sync-endpoints.js';
import { whyCannotConnect } from '../../host/tcp-port.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { pairedEngine } from '../model/model.js';
import { reconnectHazard, type Credential } from './decide-reconnect.js';
import { queryInstances, type PublishedSettings } from './peer-settings.js';

/** What this node would use for its next connection. */
export interface OwnLink {
  readonly credential: Credential;
  readonly ends: SyncEndpoints;
}

/** A failure counts only if it repeats, because a stall of either host also causes one. */
async function portError(
  from: string,
  { address, port }: PublishedSettings['listen'],
): Promise<string | undefined> {
  const attempt = (): Promise<string | undefined> => whyCannotConnect(address, port, from);
  const error = (await attempt()) && (await attempt());
  return error && `${address} port ${port} accepts no new connection (${error})`;
}

export class ReconnectCheck {
  readonly #parts: SupervisorParts;
  readonly #queue = new SerialQueue();
  #own: OwnLink | undefined;

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
  }

  /** Takes the result of a settings pass. Checks at once after a change, and if a change may have ended the hazard. */
  see(own: OwnLink): void {
    const hasChanged = this.#own !== undefined && !isDeepStrictEqual(own, this.#own);
    this.#own = own;
    if (hasChanged || (this.#parts.store.model.next_boot?.reconnect && this.#queue.idle)) void this.run();
  }

  /** Never throws. */
  run(): Promise<void> {
    return this.#queue.run(() => this.#check());
  }

  async #check(): Promise<void> {
    const { launch, store, cluster } = this.#parts;
    const own = this.#own;
    const engine = pairedEngine(store.model);
    const peer = engine?.peer.node;
    if (!own || !engine || typeof peer !== 'string') {
      store.update({ next_boot: { ...store.model.next_boot, reconnect: undefined } });
      return;
    }
    const published = (await queryInstances(cluster)).get(peer)?.settings;
    // A query that has failed says nothing.
    if (!published) return;
    const evidence = {
      me: launch.node,
      peer,
      secondary: engine.role === 'primary' ? peer : launch.node,
      credential: own.credential,
      peer_credential: published.credential,
      has_peer_address: own.ends.peers.some(({ node }) => node === peer),
    };
    const found =
      reconnectHazard(evidence) ??
      reconnectHazard({
        ...evidence,
        port_error: await portError(own.ends.listen.address, published.listen),
      });
    const reconnect = found && { ...found, connections: engine.peer.connections };
    store.update({ next_boot: { ...store.model.next_boot, reconnect } });
  }
}
