import type { Logger } from 'pino';
import { attributeName } from '../../common/node-attributes.js';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';
import { READY_SCORE, YIELDING_SCORE, type NetworkStance } from '../../fencing/promotion/score.js';
import { promotionScores } from '../../pacemaker/promotion-scores.js';
import { queryAttributes } from '../../pacemaker/tools.js';
import type { Launch } from '../../state/launch.js';
import { BANNED } from '../model/score-attribute.js';
import type { EngineSession } from '../process/engine-session.js';
import {
  formatLinks,
  isSecondaryBetter,
  isWorseThanPrimary,
  networkProblem,
  parseLinks,
  type Link,
  type PeerLinks,
} from './decide-network.js';
import { LinkHistory } from './link-history.js';

type Engine = Pick<EngineStatus, 'state' | 'ports' | 'peer'>;
type Request = Exclude<NetworkStance, 'refuse'>;

/**
 * Keeps the guest on a node where it is reachable. The engine inspects and repairs the ports. Each supervisor publishes
 * the result and changes only its own score. It queries the cluster only while one of its ports is not up.
 */
export class NetworkWatch {
  readonly #launch: Pick<Launch, 'resource' | 'node'>;
  readonly #log: Logger;
  readonly #refresh: () => void;
  readonly #histories: LinkHistory[] = [];
  #links: readonly Link[] = [];
  #peer: PeerLinks;
  #request: Request = 'none';
  /** The situation to which the request applies, and the monotonic time at which it began. */
  #situation = '';
  #changedAt = 0;
  #portChanges: number | undefined;
  #queryAt = 0;
  #isQuerying = false;
  #graceTimer: NodeJS.Timeout | undefined;

  /** @param refresh makes the supervisor read the engine's status and publish its attributes */
  constructor(launch: Pick<Launch, 'resource' | 'node'>, log: Logger, refresh: () => void) {
    this.#launch = launch;
    this.#log = log;
    this.#refresh = refresh;
  }

  /** The value of the network attribute. Undefined while the engine reports no ports. */
  get attribute(): string | undefined {
    return this.#links.length === 0 ? undefined : formatLinks(this.#links);
  }

  problem({ state }: Pick<Engine, 'state'>): string | null {
    return networkProblem(this.#links, this.#peer, runsGuest(state));
  }

  /** Without a live sync link, the network does not affect the score: the other node cannot take or keep the guest. */
  stance({ state, peer }: Engine): NetworkStance {
    if (!peer.connected || peer.silent) return 'none';
    if (state === 'in-sync' && peer.silence_ms >= limits.network_silence_ms) return 'none';
    if (state === 'in-sync') return isWorseThanPrimary(this.#links, this.#peer) ? 'refuse' : 'none';
    return state === 'protected' ? this.#request : 'none';
  }

  /**
   * Called with each engine status, about once a second.
   * @param isPromoted Pacemaker has promoted this instance
   */
  see(session: Pick<EngineSession, 'announce'>, engine: Engine, isPromoted: boolean): void {
    const { ports = [], state, peer } = engine;
    this.#links = ports.map((port, at) => (this.#histories[at] ??= new LinkHistory()).see(port));
    const changes = ports.reduce((sum, port) => sum + port.changes, 0);
    if (runsGuest(state) && changes !== (this.#portChanges ?? changes)) this.#announce(session);
    this.#portChanges = changes;

    const now = monotonic();
    const mayYield = isPromoted && state === 'protected' && peer.connected && !peer.silent;
    const situation = [changes, state, peer.connections, mayYield].join();
    if (situation !== this.#situation) {
      [this.#situation, this.#changedAt, this.#queryAt, this.#request] = [situation, now, now, 'none'];
      this.#queryAfterGrace();
    }
    if (this.#links.every((link) => link.state === 'up')) this.#peer = undefined;
    else if (now >= this.#queryAt && !this.#isQuerying) void this.#query(peer.node, mayYield);
  }

  /** A new bridge, or a switch whose port was down, has forgotten the guest's address. */
  #announce(session: Pick<EngineSession, 'announce'>): void {
    session.announce().catch((error: unknown) => {
      this.#log.warn(`failed to announce the guest on its network: ${messageOf(error)}`);
    });
  }

  /** The next tick could be a second later. */
  #queryAfterGrace(): void {
    clearTimeout(this.#graceTimer);
    const ages = this.#links.filter(({ state }) => state !== 'up').map((link) => link.unchanged_ms);
    const remaining_ms = limits.network_grace_ms - Math.min(...ages);
    if (remaining_ms <= 0) return;
    this.#graceTimer = setTimeout(() => {
      this.#queryAt = 0;
      this.#refresh();
    }, remaining_ms + limits.poll_ms).unref();
  }

  async #query(node: string | null, mayYield: boolean): Promise<void> {
    const [links, situation, now] = [this.#links, this.#situation, monotonic()];
    const hasFault = links.some(({ state }) => state === 'down' || state === 'recovering');
    const isRecent = now - this.#changedAt < limits.network_fast_for_ms;
    const slow_ms =
      hasFault || this.#request !== 'none' ? limits.network_poll_ms : limits.network_isolated_poll_ms;
    this.#queryAt = now + (isRecent ? limits.tick_ms / 2 : slow_ms);
    this.#isQuerying = true;
    const peer = parseLinks(
      (await queryAttributes(attributeName('network', this.#launch.resource))).get(node ?? ''),
    );
    const isBetter = mayYield && isSecondaryBetter(links, peer);
    const request = isBetter && node !== null ? await this.#chooseRequest(node) : 'none';
    this.#isQuerying = false;
    if (situation !== this.#situation) return;
    const hasChanged = request !== this.#request || peer?.join() !== this.#peer?.join();
    if (request !== this.#request && request !== 'none')
      this.#log.warn({ target: node, request }, 'the guest is unreachable here: requesting a switchover');
    [this.#peer, this.#request] = [peer, request];
    if (hasChanged) this.#refresh();
  }

  /**
   * A low score is safe, because Pacemaker demotes this node only for a better one. A preference can outweigh it, though.
   * No preference outweighs a ban, which needs the scheduler's word that it would promote the replica.
   */
  async #chooseRequest(target: string): Promise<Request> {
    const { resource, node } = this.#launch;
    const [published, statuses] = await Promise.all([
      queryAttributes(attributeName('score', resource)),
      queryAttributes(attributeName('status', resource)),
    ]);
    if (published.get(target) !== String(READY_SCORE) || statuses.get(target) !== 'in sync') return 'none';
    // The low score does not appear while Corosync has lost the other node.
    const own = published.get(node);
    if (this.#request === 'none' || (own !== String(YIELDING_SCORE) && own !== BANNED)) return 'yield';
    const scores = await promotionScores(resource).catch(() => new Map<string, number>());
    const [here = 0, there = -1] = [scores.get(node), scores.get(target)];
    return there >= 0 && (here >= there || this.#request === 'force') ? 'force' : 'yield';
  }
}
