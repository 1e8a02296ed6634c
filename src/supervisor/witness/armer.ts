import * as v from 'valibot';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { NodeReader } from '../../config/sync-addresses.js';
import {
  decideArming,
  holdsCopy,
  isBound,
  partnerOf,
  type ArmingEvidence,
  type PairEngine,
} from '../../fencing/arming.js';
import type { ParameterValues } from '../../pacemaker/parameters.js';
import { corosyncMembers } from '../../pacemaker/quorum-votes.js';
import type { Arming } from '../../state/arming-record.js';
import { parseNodeState } from '../../state/attribute.js';
import {
  armingState,
  parseWitnessReport,
  type WitnessReport,
  type WitnessStatus,
} from '../../state/witness-attribute.js';
import { witnessLimits } from '../../witness/limits.js';
import type { ResourceState } from '../instance/resource-state.js';
import { ticketTrouble } from './assess-ticket.js';
import type { TicketKeeper } from './ticket-keeper.js';
import { takeTicket, type NewTicketStep } from './take-ticket.js';
import {
  reachesMajority,
  readWitnessSettings,
  type UsableSettings,
  type WitnessSettings,
} from './witness-settings.js';
import type { SupervisorParts } from '../cluster/parts.js';

interface NewTicket {
  readonly step: NewTicketStep;
  readonly engine: PairEngine;
}

const UNPROTECTED = 'the guest is not protected';
const ARMING = 'the nodes are arming';
const UNUSED: WitnessStatus = {
  armed: false,
  host: null,
  reason: 'the parameter witness is not set',
  failover_waits: null,
};

/** Executes the steps of `fencing/arming.ts`, and reports the result. An armed pair polls nothing. */
export class Armer {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #tickets: TicketKeeper;
  /** Null without the parameter. Undefined until it has been read. */
  #settings: WitnessSettings | null | undefined;
  /** Why this node, or else its peer, could not take a ticket. */
  #obstacle: string | undefined;
  #partner: string | undefined;
  /** The primary does not reach most of the votes, although the issuer of its ticket answers. */
  #lacksMajority = false;
  /** The steps follow quickly for a while after this time. */
  #changedAt = monotonic();
  #logged = '';

  constructor(parts: SupervisorParts, state: ResourceState, tickets: TicketKeeper) {
    this.#parts = parts;
    this.#state = state;
    this.#tickets = tickets;
  }

  /** Applies the parameters. Keeps the previous settings while the cluster does not answer. Never throws. */
  async configure(values: ParameterValues, readNodes?: NodeReader): Promise<void> {
    const before = this.#settings;
    this.#settings =
      values.witness.length === 0 ? null : await readWitnessSettings(values, readNodes).catch(() => before);
    if (this.#settings && !before) this.#changedAt = monotonic();
    const isArmedPrimary = this.#tickets.own?.stage === 'armed' && this.#tickets.own.side === 'primary';
    this.#lacksMajority = isArmedPrimary && !(await this.reachesMajority());
  }

  /** Undefined while this node cannot use a witness. */
  get settings(): UsableSettings | undefined {
    return this.#settings && !('problem' in this.#settings) ? this.#settings : undefined;
  }

  /** See `tie-break.ts`. It can be true although the pair cannot arm. */
  get needsTieBreak(): boolean {
    return this.#settings?.needs_tie_break === true;
  }

  /** Whether this node reaches most of the votes, so that the lost peer cannot have it fenced. */
  async reachesMajority(): Promise<boolean> {
    const [{ own, client }, { settings }] = [this.#tickets, this];
    if (!own || !settings) return false;
    const hasOtherNodes = settings.voters.filter(({ is_node }) => is_node).length > 2;
    const isMember = hasOtherNodes ? await corosyncMembers() : () => false;
    return await reachesMajority(client, settings, { ...own, me: this.#parts.launch.node }, isMember);
  }

  /** Undefined without the parameter, once no ticket binds this node. */
  get status(): WitnessStatus | undefined {
    const { own, heartbeat } = this.#tickets;
    if (!this.#settings && !isBound(own)) return undefined;
    const armed = this.#isSteady && !this.#lacksMajority && partnerOf(this.#state.local.seen) !== undefined;
    return {
      ...{ armed, host: heartbeat ? (own?.host ?? null) : null, reason: armed ? null : this.#reason },
      failover_waits: this.#state.journal.whyWait(this.#state.local.seen) ?? null,
    };
  }

  /** Reports the status, and whether steps are left. Call it on each tick, and when a heartbeat has news. Never throws. */
  poke(): void {
    const { store } = this.#parts;
    if (!this.#settings && !this.#tickets.own) {
      store.update({ arming_at: undefined, ...(store.model.witness && { witness: null }) });
      return;
    }
    const partner = partnerOf(this.#state.local.seen);
    if (partner !== this.#partner)
      [this.#partner, this.#obstacle, this.#changedAt] = [partner, undefined, monotonic()];
    this.#report();
    if (this.#isSteady) this.#changedAt = monotonic();
    store.update({ arming_at: this.#isSteady && !this.#isContactOld ? undefined : this.#changedAt });
  }

  async step(): Promise<void> {
    await this.#step().finally(this.poke.bind(this));
  }

  get #isChanging(): boolean {
    return monotonic() - this.#changedAt < limits.arming_fast_for_ms;
  }

  get #trouble(): string | undefined {
    const { own, heartbeat } = this.#tickets;
    return (
      own &&
      heartbeat &&
      ticketTrouble({ own, heartbeat, settings: this.#settings, engine: this.#state.local.seen })
    );
  }

  /** Both nodes are armed, as far as this node knows. */
  get #isSteady(): boolean {
    const [{ own, heartbeat }, { seen }] = [this.#tickets, this.#state.local];
    if (own?.stage !== 'armed' || !this.#parts.store.isActive || heartbeat?.view?.peer_armed !== true)
      return false;
    return holdsCopy(own, seen) && seen?.peer.connections === own.connections && this.#trouble === undefined;
  }

  /** A later supervisor compares the witness's clock with the recorded contact. */
  get #isContactOld(): boolean {
    const { own, heartbeat } = this.#tickets;
    return (
      own !== undefined &&
      heartbeat !== undefined &&
      heartbeat.contact.at - own.contact.at >= limits.verify_ms
    );
  }

  get #reason(): string {
    if (this.#settings && 'problem' in this.#settings) return this.#settings.problem;
    if (partnerOf(this.#state.local.seen) === undefined) return this.#trouble ?? UNPROTECTED;
    if (this.#isSteady && this.#lacksMajority)
      return 'too few cluster members run a witness that answers: start the absent nodes, and restart kemari-witness on every node';
    return this.#trouble ?? this.#obstacle ?? ARMING;
  }

  #report(): void {
    const [{ own }, { status }] = [this.#tickets, this];
    // The schema drops the private fields.
    const report: WitnessReport = {
      ...(status ?? UNUSED),
      ...(own && { arming: v.parse(armingState, own) }),
    };
    if (this.#parts.store.model.phase !== 'stopping')
      this.#parts.store.update({ witness: JSON.stringify(report) });
    const text =
      report.reason === null
        ? `armed with the witness on ${report.host ?? ''}`
        : `not armed: ${report.reason}`;
    const isRoutine = !status || report.reason === UNPROTECTED || report.reason === ARMING;
    if (text !== this.#logged && !isRoutine) this.#parts.log.info({ witness: text }, 'arming changed');
    this.#logged = text;
  }

  async #step(): Promise<void> {
    const { launch, cluster, attributes } = this.#parts;
    const me = launch.node;
    // The query below may wait for Corosync. Giving a ticket up needs no answer.
    await this.#advance({ theirs: undefined, peer_state: undefined });
    const { own, heartbeat } = this.#tickets;
    const peer = (heartbeat ? undefined : this.#partner) ?? own?.peer;
    if (peer === undefined || this.#isSteady) return;
    const reports = await cluster.attribute('witness');
    if (reports.get(me) !== attributes.wanted('witness')) void attributes.verify('witness');
    const report = parseWitnessReport(reports.get(peer));
    const theirs = report?.arming;
    const states =
      heartbeat || theirs?.stage === 'offered' ? await cluster.attribute('node_state') : undefined;
    const next = await this.#advance({ theirs, peer_state: parseNodeState(states?.get(peer)) });
    if (next?.step.peer === peer) await this.#take(next.step, next.engine);
    // The rest concerns a pair that has stopped making progress.
    if (!reports.has(me) || this.#isChanging) return;
    if (!next)
      this.#obstacle = report
        ? (report.reason ?? undefined)
        : `${peer} has no witness report: run kemari status there`;
    // A released node repeats its consent for as long as the peer may need it.
    const isNeeded = (one: Arming) =>
      isBound(theirs) ||
      (holdsCopy(one, this.#state.local.seen) && (this.#settings !== null || this.#partner === undefined));
    await this.#tickets.update((one) =>
      Promise.resolve(one?.stage === 'released' && !isNeeded(one) ? undefined : one),
    );
  }

  /** Executes one step. A new ticket is left to the caller, because a grant must not wait for a slow witness. */
  async #advance(published: Pick<ArmingEvidence, 'theirs' | 'peer_state'>): Promise<NewTicket | undefined> {
    let next: NewTicket | undefined;
    await this.#tickets.update(async (own) => {
      const [engine, { heartbeat }] = [await this.#state.engineStatus(), this.#tickets];
      const trouble = own && heartbeat && ticketTrouble({ own, heartbeat, settings: this.#settings, engine });
      const step = decideArming({
        ...{ ...published, own, engine, generation: this.#parts.stateStore.known().generation },
        has_trouble: trouble !== undefined,
        witness_hears_peer: (heartbeat?.view?.peer_silent_ms ?? Infinity) < witnessLimits.silence_ms / 2,
      });
      if (step.kind === 'offer' || step.kind === 'bind') next = engine && { step, engine };
      if (next || !own) return own;
      if (step.kind !== 'nothing') this.#changedAt = monotonic();
      if (step.kind === 'forget') return undefined;
      const contact = heartbeat?.contact ?? own.contact;
      if (step.kind === 'advance') return { ...own, stage: step.stage, contact };
      return this.#isContactOld ? { ...own, contact } : own;
    });
    return next;
  }

  /** The next step notices if the engine has changed meanwhile. */
  async #take(step: NewTicketStep, engine: PairEngine): Promise<void> {
    const { settings } = this;
    if (!settings) return;
    // The peer must not take an earlier value of the node state attribute for this node's consent.
    if (!(await this.#parts.attributes.settle(['node_state']))) return;
    const taken = await takeTicket(this.#tickets.client, settings, this.#parts.launch, step, engine);
    this.#obstacle = typeof taken === 'string' ? taken : undefined;
    if (typeof taken === 'string') return;
    this.#lacksMajority = false;
    await this.#tickets.update(() => Promise.resolve(taken));
    this.#changedAt = monotonic();
  }
}
