import { monotonic } from '../../common/clock.js';
import { AgentError } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { NodeReader } from '../../config/sync-addresses.js';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';
import { isBound, partnerOf } from '../../fencing/arming.js';
import type { Evidence } from '../../fencing/evidence.js';
import type { ClusterView } from '../../pacemaker/cluster-view.js';
import { checkNodeResponds, isAwaitingFencing } from '../../pacemaker/dc-query.js';
import type { ParameterValues } from '../../pacemaker/parameters.js';
import { fencingRecords } from '../../pacemaker/tools.js';
import { witnessLimits } from '../../witness/limits.js';
import type { ResourceState } from '../instance/resource-state.js';
import { Armer } from './armer.js';
import { confirmLinkLoss } from './confirm-link-loss.js';
import { whyNotDisarm } from './decide-disarm.js';
import { hasDeviceVote } from './self-fencing.js';
import { TicketKeeper } from './ticket-keeper.js';
import { TieBreak } from './tie-break.js';
import type { SupervisorParts } from '../cluster/parts.js';

/** Everything that one instance does with a witness. Without the parameter, it opens no socket and runs no tool. */
export class WitnessCoordinator {
  readonly tickets: TicketKeeper;
  readonly armer: Armer;
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #tieBreak: TieBreak;
  #silentSince: number | undefined;

  constructor(parts: SupervisorParts, state: ResourceState) {
    this.#parts = parts;
    this.#state = state;
    this.tickets = new TicketKeeper(parts.paths, () => {
      this.#afterBeat();
    });
    this.armer = new Armer(parts, state, this.tickets);
    this.#tieBreak = new TieBreak(parts.paths.run_dir, parts.launch.node, parts.log);
  }

  /** Applies the parameters. Never throws. */
  async configure(values: ParameterValues, readNodes?: NodeReader): Promise<void> {
    await this.armer.configure(values, readNodes);
    this.poke();
    await this.#tieBreak.verify();
  }

  /** Removes the attribute and the tie-break after a stop. The node state then gives the consent. Waits a limited time. */
  async withdraw(): Promise<void> {
    const { store, attributes } = this.#parts;
    if (store.model.witness) store.update({ witness: null });
    await Promise.all([attributes.settle(['witness']), this.#tieBreak.withdraw()]);
  }

  /** Call this on each tick and after each refresh. Never throws. */
  poke(): void {
    this.armer.poke();
    const { needsTieBreak } = this.armer;
    if (!needsTieBreak && !this.#tieBreak.isWanted) return;
    const [{ phase, is_grant_due = false }, { local }] = [this.#parts.store.model, this.#state];
    const hasOnlyCopy =
      phase === 'running' && ['solo', 'syncing', 'parked'].includes(local.seen?.state ?? '');
    this.#tieBreak.want(needsTieBreak && (hasOnlyCopy || is_grant_due || this.#expectsGrant));
  }

  /** True while the witness confirms that it hears only this primary. The preference must precede the grant. */
  get #expectsGrant(): boolean {
    const { own, heartbeat, refusal } = this.tickets;
    const isCurrent = heartbeat !== undefined && monotonic() - heartbeat.contact.at < witnessLimits.reply_ms;
    return own?.side === 'primary' && this.#isPeerSuspect && isCurrent && refusal === undefined;
  }

  /** Whether the quorum will follow a grant to this primary, so that neither the lost peer nor its own watchdog ends it. */
  async keepsQuorum(): Promise<boolean> {
    const results = await Promise.all([this.armer.reachesMajority(), this.#winsTie(), this.#hasNeededVote()]);
    return !results.includes(false);
  }

  async #hasNeededVote(): Promise<boolean> {
    const { needs_device_vote, voters = [] } = this.armer.settings ?? {};
    const me = voters.find(({ name }) => name === this.#parts.launch.node);
    return !needs_device_vote || (await hasDeviceVote(me?.id));
  }

  async #winsTie(): Promise<boolean> {
    const { needs_tie_break, voters = [] } = this.armer.settings ?? {};
    const peer = voters.find(({ name }) => name === this.tickets.own?.peer);
    return !needs_tie_break || (peer !== undefined && (await this.#tieBreak.winsAgainst(peer.id)));
  }

  /** How long the witness has heard only this node of an armed pair. */
  get #peer_silent_ms(): number {
    const { own, heartbeat } = this.tickets;
    return own?.stage === 'armed' ? (heartbeat?.view?.peer_silent_ms ?? 0) : 0;
  }

  get #isPeerSuspect(): boolean {
    return this.#peer_silent_ms >= witnessLimits.silence_ms / 2;
  }

  evidence(engine: EngineStatus | undefined, cluster: ClusterView | undefined): Evidence['witness'] {
    const { own, refusal, heartbeat } = this.tickets;
    if (!own || !isBound(own) || (engine && engine.generation !== own.generation)) return undefined;
    const is_armed = own.stage === 'armed' && engine?.peer.connections === own.connections;
    const view = cluster?.nodes.get(own.peer);
    return {
      has_rejoined: view?.membership === 'online' && view.role === 'unknown',
      peer: own.peer,
      is_armed,
      hears_peer: !this.#isPeerSuspect && heartbeat?.view?.granted !== own.side,
      refusal,
      waits_for_fencing: this.#state.journal.whyWait(engine) !== undefined,
    };
  }

  /** See {@link confirmLinkLoss}. A demote may have offered the guest, so it never leads to this grant. */
  async isSilenceMutual(engine: EngineStatus | undefined): Promise<boolean> {
    const [{ own }, { launch, store, cluster }] = [this.tickets, this.#parts];
    const isSilent = engine?.state === 'protected' && engine.peer.silent;
    if (!isSilent || own?.stage !== 'armed' || this.#isPeerSuspect || store.isIn('demote')) return false;
    return await confirmLinkLoss(engine.generation, {
      report: async () => (await cluster.attribute('silent_link')).get(own.peer),
      ping: () => checkNodeResponds(own.peer),
      awaitsFencing: async () => (await fencingRecords()).get(launch.node)?.status === 'pending',
      engine: () => this.#state.engineStatus(),
    });
  }

  /** True for a limited time after the witness has stopped hearing the peer, unless it has granted the ticket. */
  get awaitsPromotion(): boolean {
    const { own, heartbeat } = this.tickets;
    return own?.stage === 'armed' && this.#parts.store.isCibHeld && !heartbeat?.view?.granted;
  }

  /**
   * Gives the ticket up without the peer's consent.
   * @returns whether it bound this node
   * @throws AgentError refused
   */
  async disarm(force: boolean): Promise<boolean> {
    const wasBound = isBound(this.tickets.own);
    await this.tickets.update(async (own) => {
      if (!own || !isBound(own)) return own;
      await this.#refuseIfConnected(own.peer);
      const { resource, shared_disks } = this.#parts.launch;
      const granted = this.tickets.heartbeat?.view?.granted ?? null;
      const refusal = whyNotDisarm({ resource, own, granted, shared_disks, force });
      if (refusal !== undefined) throw new AgentError('refused', refusal);
      this.#parts.log.warn(`the operator has disarmed this node without the consent of ${own.peer}`);
      return undefined;
    });
    return wasBound;
  }

  /** Discards a replica that cannot get the grant, so that the guest can boot here. @throws AgentError refused */
  async discardReplica(): Promise<void> {
    await this.tickets.update(async (own) => {
      const { resource, node } = this.#parts.launch;
      if (own) await this.#refuseIfConnected(own.peer);
      if (own?.side !== 'secondary' || !isBound(own) || this.tickets.refusal === undefined)
        throw new AgentError(
          'refused',
          `${node} has no replica that waits for the witness: see kemari fence-peer ${resource} --dry-run`,
        );
      await this.#state.requireSession().outdate(own.generation);
      await this.#parts.stateStore.outdate(own.generation);
      this.#parts.log.warn('the operator has discarded the replica for a cold boot');
      return undefined;
    });
    this.#state.refreshSoon();
  }

  async #refuseIfConnected(peer: string): Promise<void> {
    if (partnerOf(await this.#state.engineStatus()) === undefined) return;
    const reason = `${peer} is connected: to stop using the witness, remove the parameter witness`;
    throw new AgentError('refused', reason);
  }

  /** Warns if Pacemaker has kept an armed replica waiting until the primary was fenced. */
  reportLatePromotion(): void {
    const waited_ms = this.#peer_silent_ms;
    if (
      waited_ms >= limits.late_promotion_ms &&
      this.#state.journal.whyWait(this.#state.local.seen) === undefined
    )
      this.#parts.log.warn(
        { waited_ms },
        'the pair was armed, but the promotion waited for the fencing: run kemari tune',
      );
  }

  /**
   * Follows a promotion that did not wait for the fencing. The old primary may still release packets that were
   * acknowledged, and a switch would then send the guest's traffic to its port. Never throws.
   */
  async announce(): Promise<void> {
    const { store } = this.#parts;
    const { local } = this.#state;
    const { unfenced } = store.model;
    let isPending = false;
    if (unfenced && store.isActive && runsGuest(local.seen?.state)) {
      // Another announcement does no harm, so a failed query counts as a pending fencing.
      isPending = await isAwaitingFencing(unfenced.node).catch(() => true);
      await local.session?.announce();
    }
    if (!isPending && unfenced === store.model.unfenced) store.update({ unfenced: undefined });
  }

  /** Whether the grant is due. A short token can end the peer's membership earlier, so the tie-break is checked meanwhile. */
  async prepareGrant(): Promise<boolean> {
    if (this.#peer_silent_ms >= witnessLimits.silence_ms) return true;
    await this.#winsTie();
    return false;
  }

  #afterBeat(): void {
    this.#silentSince = this.#isPeerSuspect ? (this.#silentSince ?? monotonic()) : undefined;
    // The peer may have failed, and Pacemaker is about to promote its guests.
    if (monotonic() - (this.#silentSince ?? -Infinity) < limits.cib_hold_detection_ms)
      this.#parts.store.holdCibWrites(witnessLimits.reply_ms);
    this.poke();
    if (this.#expectsGrant) this.#parts.store.update({ is_grant_due: true });
  }
}
