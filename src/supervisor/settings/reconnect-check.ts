// Finds out, while a pair is connected, whether this node could connect to the other one again.
//
// The finding is a hazard. It changes no score and no monitor result, because the replica can still take over.
import { isDeepStrictEqual } from 'node:util';
import { limits } from '../../common/limits.js';
import type { Problem } from '../../common/reason-code.js';
import { SerialQueue } from '../../common/serial-queue.js';
import type { SyncEndpoints } from '../../config/sync-endpoints.js';
import { whyCannotConnect } from '../../host/tcp-port.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { pairedEngine } from '../model/model.js';
import { reconnectHazard, type Credential } from './decide-reconnect.js';
import { parseSettings, type PublishedSettings } from './peer-settings.js';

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
    const judge = async (published: PublishedSettings): Promise<Problem | undefined> => {
      const evidence = {
        me: launch.node,
        peer,
        secondary: engine.role === 'primary' ? peer : launch.node,
        credential: own.credential,
        peer_credential: published.credential,
        has_peer_address: own.ends.peers.some(({ node }) => node === peer),
      };
      return (
        reconnectHazard(evidence) ??
        reconnectHazard({
          ...evidence,
          port_error: await portError(own.ends.listen.address, published.listen),
        })
      );
    };
    const query = async (max_age_ms: number): Promise<PublishedSettings | undefined> =>
      parseSettings((await cluster.attribute('settings', max_age_ms)).get(peer));
    // A node reports its own change at once. The answer of the last settings pass is therefore enough to find nothing.
    const earlier = await query(limits.next_boot_check_ms);
    let found = earlier && (await judge(earlier));
    if (!earlier || found) {
      const published = await query(0);
      // A query that has failed says nothing.
      if (!published) return;
      if (!isDeepStrictEqual(published, earlier)) found = await judge(published);
    }
    const reconnect = found && { ...found, connections: engine.peer.connections };
    store.update({ next_boot: { ...store.model.next_boot, reconnect } });
  }
}
