// Turns the state of the guest's network ports into a promotion score.
//
// A primary with a network fault first lowers its score, which cannot demote it without a successor. It bans itself only after
// `crm_simulate` has shown that a constraint outweighs that score, and that the replica can be promoted. A secondary bans itself
// only while it hears the primary.
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { CodedProblem } from '../../common/reason-code.js';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';
import { READY_SCORE, YIELDING_SCORE, type NetworkStance } from '../../fencing/promotion/score.js';
import { promotionScores } from '../../pacemaker/simulate.js';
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
import type { FirewallWatch } from './firewall-watch.js';
import { LinkHistory } from './link-history.js';
import type { ReadingParts, SupervisorParts } from '../cluster/parts.js';

type Engine = Pick<EngineStatus, 'state' | 'ports' | 'peer'>;
type Parts = ReadingParts & Pick<SupervisorParts, 'store' | 'log'>;
type Firewall = Pick<FirewallWatch, 'apply'>;
type Request = Exclude<NetworkStance, 'refuse'>;

/**
 * Keeps the guest on a node where it is reachable. The engine inspects and repairs the ports. Each supervisor publishes
 * the result and changes only its own score. It queries the cluster only while one of its ports is not up.
 */
export class NetworkWatch {
  readonly #parts: Parts;
  readonly #firewall: Firewall;
  readonly #histories: LinkHistory[] = [];
  #links: readonly Link[] = [];
  #peer: PeerLinks;
  #request: Request = 'none';
  /** The situation to which the request applies. `due` is the time from which the peer's ports are needed. */
  #situation = { key: '', at: 0, due: 0, peer: null as string | null, may_yield: false };
  #portChanges: number | undefined;
  #graceTimer: NodeJS.Timeout | undefined;
  #isGraceOver = false;

  constructor(parts: Parts, firewall: Firewall) {
    this.#parts = parts;
    this.#firewall = firewall;
  }

  /** The value of the network attribute. Undefined while the engine reports no ports. */
  get attribute(): string | undefined {
    return this.#links.length === 0 ? undefined : formatLinks(this.#links);
  }

  problem({ state }: Pick<Engine, 'state'>): CodedProblem | null {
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
    const { state, peer } = engine;
    const ports = this.#firewall.apply(engine.ports ?? []);
    this.#links = ports.map((port, at) => (this.#histories[at] ??= new LinkHistory()).see(port));
    const changes = ports.reduce((sum, port) => sum + port.changes, 0);
    // A new bridge, or a switch whose port was down, has forgotten the guest's address.
    if (runsGuest(state) && changes !== (this.#portChanges ?? changes)) void session.announce();
    this.#portChanges = changes;

    const now = monotonic();
    const may_yield = isPromoted && state === 'protected' && peer.connected && !peer.silent;
    const key = [changes, state, peer.connections, may_yield].join();
    if (key !== this.#situation.key) {
      [this.#situation, this.#request] = [{ key, at: now, due: now, peer: peer.node, may_yield }, 'none'];
      this.#refreshAfterGrace();
    } else if (this.#isGraceOver) [this.#situation.due, this.#isGraceOver] = [now, false];
    const isUp = this.#links.every((link) => link.state === 'up');
    if (isUp) this.#peer = undefined;
    const is_fault =
      this.#request !== 'none' ||
      this.#links.some((one) => one.state === 'down' || one.state === 'recovering');
    this.#parts.store.update({ port_trouble: isUp ? undefined : { ...this.#situation, is_fault } });
  }

  /** The next tick could be a second later. */
  #refreshAfterGrace(): void {
    clearTimeout(this.#graceTimer);
    const ages = this.#links.filter(({ state }) => state !== 'up').map((link) => link.unchanged_ms);
    const remaining_ms = limits.network_grace_ms - Math.min(...ages);
    if (remaining_ms <= 0) return;
    this.#graceTimer = setTimeout(() => {
      this.#isGraceOver = true;
      this.#parts.store.emit('stale');
    }, remaining_ms + limits.poll_ms).unref();
  }

  /** Compares the ports with the peer's. */
  async query(): Promise<void> {
    const [links, situation] = [this.#links, this.#situation];
    const { peer: node, may_yield } = situation;
    const peer = parseLinks((await this.#parts.cluster.attribute('network')).get(node ?? ''));
    const isBetter = may_yield && isSecondaryBetter(links, peer);
    const request = isBetter && node !== null ? await this.#chooseRequest(node) : 'none';
    if (situation !== this.#situation) return;
    const hasChanged = request !== this.#request || peer?.join() !== this.#peer?.join();
    if (request !== this.#request && request !== 'none')
      this.#parts.log.warn(
        { target: node, request },
        'the guest is unreachable here: requesting a switchover',
      );
    [this.#peer, this.#request] = [peer, request];
    if (hasChanged) this.#parts.store.emit('stale');
  }

  /**
   * A low score is safe, because Pacemaker demotes this node only for a better one. A preference can outweigh it, though.
   * No preference outweighs a ban, which needs the scheduler's word that it would promote the replica.
   */
  async #chooseRequest(target: string): Promise<Request> {
    const { resource, node } = this.#parts.launch;
    const { cluster } = this.#parts;
    const [published, statuses] = await Promise.all([
      cluster.attribute('score'),
      cluster.attribute('status'),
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
