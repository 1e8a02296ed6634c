import type { Logger } from 'pino';
import { attributeName } from '../../common/node-attributes.js';
import { wallClock } from '../../common/clock.js';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';
import { isComplete } from '../../fencing/decide.js';
import { queryAttributes } from '../../pacemaker/tools.js';
import { limits } from '../../common/limits.js';
import type { BootWatch } from '../boot/boot-watch.js';
import type { AttributeReconciler } from './attribute-reconciler.js';
import type { OwnAttributes } from './own-attributes.js';
import type { Phase } from '../health/decide-monitor.js';
import type { ReplicaWatch } from '../health/replica-watch.js';
import { currentStores } from '../../fencing/promotion/device-stores.js';
import { decideScore } from '../../fencing/promotion/score.js';
import type { NetworkWatch } from '../network/network-watch.js';
import { BANNED, scoreAttributeValue, type TopScoreNeed } from '../model/score-attribute.js';
import { statusAttributeValue, FrozenSince } from '../model/status-attribute.js';
import { formatNodeState, parseNodeState, type NodeState, type NodeStates } from '../../state/attribute.js';
import type { Launch } from '../../state/launch.js';
import type { StateStore } from '../../state/store.js';

export interface PublisherParts {
  readonly launch: Launch;
  readonly stateStore: StateStore;
  readonly attributes: OwnAttributes;
  readonly log: Logger;
}

/** Publishes this node's attributes and caches the state attributes of its peers. */
export class Publisher {
  readonly #parts: PublisherParts;
  readonly #bootWatch: BootWatch;
  readonly #replica: ReplicaWatch;
  readonly #networkWatch: NetworkWatch;
  readonly #frozen = new FrozenSince();
  #peerStates: NodeStates;
  #hostWarning: string | null = null;
  #topScoreNeed: TopScoreNeed = 'none';
  #isScoreWithheld = false;

  constructor(
    parts: PublisherParts,
    bootWatch: BootWatch,
    replica: ReplicaWatch,
    networkWatch: NetworkWatch,
  ) {
    this.#replica = replica;
    this.#networkWatch = networkWatch;
    this.#bootWatch = bootWatch;
    this.#parts = parts;
    this.#peerStates = new Map(parts.launch.peers.map((node) => [node, undefined]));
  }

  /** The peers' states at the last query. */
  get peerStates(): NodeStates {
    return this.#peerStates;
  }

  /** The peers' states for the status reply. Null means unknown. */
  get peerStatesForStatus(): Readonly<Record<string, NodeState | null>> {
    return Object.fromEntries([...this.#peerStates].map(([node, disk]) => [node, disk ?? null]));
  }

  /** When the output was suspended, in Unix milliseconds. Null if it is flowing or the time is unknown. */
  get frozenSince(): number | null {
    return this.#frozen.since ?? null;
  }

  /**
   * The host health warning. It persists after a switchover, although the checks stop. Two unhealthy hosts would
   * otherwise pass the guest back and forth.
   */
  get hostWarning(): string | null {
    return this.#hostWarning ?? this.#replica.problem ?? null;
  }

  /** Records whether a constraint could outweigh the usual score of the guest's only copy. */
  noteConstraints(need: TopScoreNeed): void {
    this.#topScoreNeed = need;
  }

  get isScoreWithheld(): boolean {
    return this.#isScoreWithheld;
  }

  /** Keeps Pacemaker from repeating a promote that would wait. */
  withholdScore(isWithheld: boolean): void {
    this.#isScoreWithheld = isWithheld;
  }

  noteHost(trouble: string | null): void {
    if (trouble === this.#hostWarning) return;
    this.#hostWarning = trouble;
    if (trouble === null) this.#parts.log.info('the host health warning has cleared');
    else
      this.#parts.log.warn(
        { trouble },
        'this host may be about to fail: lowering its promotion score to move the guest',
      );
  }

  /** @returns whether the query worked, as shown by the presence of this node's own attribute */
  async queryPeerStates(): Promise<boolean> {
    const { resource, node: me, peers } = this.#parts.launch;
    const attributes = await queryAttributes(attributeName('node_state', resource));
    const states = new Map(peers.map((node) => [node, parseNodeState(attributes.get(node))]));
    await this.#bootWatch.query(states);
    this.#peerStates = states;
    return attributes.has(me) && !this.#bootWatch.evidence.is_uncompared;
  }

  /**
   * Updates all attributes from the last engine status. Does nothing until state.json is loaded.
   * @param mayRun the engine has failed, but its guest may still be running
   * @param isCibHeld only the private attributes may change, and a score that keeps the only copy running or promotable
   */
  publish(phase: Phase, engine: EngineStatus | undefined, mayRun = false, isCibHeld = false): void {
    const { launch, stateStore, attributes } = this.#parts;
    const { score, node_state, inconsistency, generation, status, network } = attributes.of;
    const { durable } = stateStore;
    if (!durable) return;
    const alive = phase === 'running' ? engine : undefined;
    if (alive) this.#frozen.see(alive.state, wallClock());
    const blank_disks = launch.copies === 'blank';
    const stores = currentStores(launch, durable);
    const wanted = decideScore({
      me: launch.node,
      engine: alive,
      durable,
      peer_disks: this.#peerStates,
      state_writable: stateStore.writable,
      host_trouble: this.hostWarning !== null,
      network: alive && !isCibHeld ? this.#networkWatch.stance(alive) : 'none',
      boot_elsewhere: launch.boot_elsewhere,
      blank_disks,
      ...stores,
      boot: this.#bootWatch.evidence,
      is_blocked: this.#isScoreWithheld,
    });
    const liftsBan = score.wanted === BANNED && (runsGuest(alive?.state) || alive?.state === 'in-sync');
    if (!isCibHeld || this.#topScoreNeed === 'urgent' || liftsBan || this.#isScoreWithheld)
      score.want(scoreAttributeValue(wanted, alive?.state, this.#topScoreNeed !== 'none'));
    const role = mayRun ? 'primary' : roleOf(alive);
    if (alive && launch.copies !== 'none') inconsistency.want(alive.half_copies ? 'true' : null);
    node_state.want(formatNodeState(durable, role, blank_disks, stores));
    const { attribute: links } = this.#networkWatch;
    if (links !== undefined) network.want(links);
    if (isCibHeld) return;
    generation.want(alive && role !== 'secondary' ? String(alive.generation) : null);
    const { readiness } = this.#replica;
    const { since: frozen_since } = this.#frozen;
    status.want(statusAttributeValue({ phase, engine: alive, sync: durable.sync, readiness, frozen_since }));
  }

  /** Deletes all attributes. state.json may still change, so the stop action publishes it afterwards. */
  withdraw(): void {
    for (const reconciler of this.#reconcilers) reconciler.want(null);
  }

  /** Waits a limited time for the deletions. */
  async withdrawn(): Promise<void> {
    await Promise.all(this.#reconcilers.map((reconciler) => reconciler.settle(limits.cluster_tool_ms)));
  }

  get #reconcilers(): readonly AttributeReconciler[] {
    const { score, node_state, generation, status, network } = this.#parts.attributes.of;
    return [
      score,
      node_state,
      generation,
      status,
      ...(this.#networkWatch.attribute === undefined ? [] : [network]),
    ];
  }
}

/** The role field of the node state attribute. */
function roleOf(engine: EngineStatus | undefined): 'primary' | 'replica' | 'secondary' {
  if (runsGuest(engine?.state)) return 'primary';
  return engine && isComplete(engine) ? 'replica' : 'secondary';
}
