import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';
import { isBound, partnerOf } from '../../fencing/arming.js';
import type { Evidence } from '../../fencing/evidence.js';
import type { ClusterView } from '../../pacemaker/cluster-view.js';
import { clusterView } from '../../pacemaker/dc-query.js';
import { witnessLimits } from '../../witness/limits.js';
import type { ResourceState } from '../resource-state.js';
import { Armer, type ArmerParts } from './armer.js';
import { TicketKeeper } from './ticket-keeper.js';
import { winTies } from './tie-break.js';

/** Everything that one instance does with a witness. Without the parameter, it opens no socket and runs no tool. */
export class WitnessCoordinator {
  readonly tickets: TicketKeeper;
  readonly armer: Armer;
  readonly #parts: ArmerParts;
  readonly #state: ResourceState;
  readonly #continueAlone: () => Promise<void>;
  #isContinuing = false;
  #silentSince: number | undefined;

  /** @param continueAlone makes the primary run unprotected with the grant, if it may */
  constructor(parts: ArmerParts, state: ResourceState, continueAlone: () => Promise<void>) {
    this.#parts = parts;
    this.#state = state;
    this.#continueAlone = continueAlone;
    this.tickets = new TicketKeeper(parts.paths, () => {
      this.#afterBeat();
    });
    this.armer = new Armer(parts, state, this.tickets);
  }

  evidence(engine: EngineStatus | undefined, cluster: ClusterView | undefined): Evidence['witness'] {
    const { own, refusal } = this.tickets;
    if (!own || !isBound(own) || (engine && engine.generation !== own.generation)) return undefined;
    const is_armed = own.stage === 'armed' && engine?.peer.connections === own.connections;
    const view = cluster?.nodes.get(own.peer);
    return {
      has_rejoined: view?.membership === 'online' && view.role === 'unknown',
      peer: own.peer,
      is_armed,
      refusal,
      has_shared_disks: this.#parts.launch.shared_disks.length > 0,
    };
  }

  /** True for a limited time after the witness has stopped hearing the peer, unless it has granted the ticket. */
  get awaitsPromotion(): boolean {
    const { own, heartbeat } = this.tickets;
    return own?.stage === 'armed' && this.#state.isCibHeld && !heartbeat?.view?.granted;
  }

  /** Gives the ticket up without the peer's consent. @returns whether it bound this node @throws AgentError refused */
  async disarm(force: boolean): Promise<boolean> {
    const wasBound = isBound(this.tickets.own);
    await this.tickets.update(async (own) => {
      if (!own || !isBound(own)) return own;
      if (partnerOf(await this.#state.engineStatus()) !== undefined)
        throw new AgentError(
          'refused',
          `${own.peer} is connected: to stop using the witness, remove the parameter witness`,
        );
      const granted = this.tickets.heartbeat?.view?.granted;
      if (granted && granted !== own.side && !force)
        throw new AgentError(
          'refused',
          `the witness has granted the guest to ${own.peer}: start that node, or use --force to lose what the guest did there`,
        );
      this.#parts.log.warn(`the operator has disarmed this node without the consent of ${own.peer}`);
      return undefined;
    });
    return wasBound;
  }

  /** Follows a grant with which the primary has continued before Corosync's vote. */
  afterEarlyGrant(): void {
    this.#state.holdCibWrites(limits.cib_hold_detection_ms);
    if (!this.armer.needsTieBreak) return;
    winTies().catch((error: unknown) => {
      this.#parts.log.warn(`failed to make the quorum device prefer this node: ${messageOf(error)}`);
    });
  }

  /** Warns if Pacemaker has kept an armed replica waiting until the primary was fenced. */
  reportLatePromotion(): void {
    const { own, heartbeat } = this.tickets;
    const waited_ms = own?.stage === 'armed' ? (heartbeat?.view?.peer_silent_ms ?? 0) : 0;
    if (waited_ms >= limits.late_promotion_ms && this.#parts.launch.shared_disks.length === 0)
      this.#parts.log.warn(
        { waited_ms },
        'the pair was armed, but the promotion waited for the fencing: run kemari tune',
      );
  }

  /**
   * Follows a promotion that did not wait for the fencing. The old primary may still release packets that were
   * acknowledged, and a switch would then send the guest's traffic to its port. Never throws.
   */
  async announceUntilFenced(peer: string): Promise<void> {
    const { resource, node } = this.#parts.launch;
    for (let isPending = true; isPending;) {
      await sleep(limits.announce_ms, undefined, { ref: false });
      if (!this.#state.isActive || !runsGuest(this.#state.local.seen?.state)) return;
      const cluster = await clusterView(resource, node, limits.cluster_tool_ms).catch(() => undefined);
      isPending = cluster === undefined || cluster.nodes.get(peer)?.awaits_fencing === true;
      await this.#state.local.session?.announce().catch((error: unknown) => {
        this.#parts.log.warn(`failed to announce the guest on its network: ${messageOf(error)}`);
      });
    }
  }

  #afterBeat(): void {
    this.armer.poke();
    const { own, heartbeat } = this.tickets;
    const silent_ms = own?.stage === 'armed' ? (heartbeat?.view?.peer_silent_ms ?? 0) : 0;
    const isSuspect = silent_ms >= witnessLimits.silence_ms / 2;
    this.#silentSince = isSuspect ? (this.#silentSince ?? monotonic()) : undefined;
    // The peer may have failed, and Pacemaker is about to promote its guests.
    if (monotonic() - (this.#silentSince ?? -Infinity) < limits.cib_hold_detection_ms)
      this.#state.holdCibWrites(witnessLimits.reply_ms);
    if (own?.side !== 'primary' || silent_ms < witnessLimits.silence_ms || this.#isContinuing) return;
    this.#isContinuing = true;
    void this.#continueAlone().finally(() => {
      this.#isContinuing = false;
    });
  }
}
