import * as v from 'valibot';
import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { decideArming, holdsCopy, isBound, partnerOf, type ArmingStep } from '../../fencing/arming.js';
import type { ParameterValues } from '../../pacemaker/parameters.js';
import { queryAttributes } from '../../pacemaker/tools.js';
import type { Arming } from '../../state/arming-record.js';
import { nodeStateAttribute, parseNodeState } from '../../state/attribute.js';
import {
  armingState,
  parseWitnessReport,
  witnessAttribute,
  type WitnessReport,
  type WitnessStatus,
} from '../../state/witness-attribute.js';
import { witnessLimits } from '../../witness/limits.js';
import type { AttributeReconciler } from '../cluster/attribute-reconciler.js';
import type { ResourceState, SupervisorParts } from '../resource-state.js';
import { ticketTrouble } from './assess-ticket.js';
import type { TicketKeeper } from './ticket-keeper.js';
import {
  chooseWitness,
  readWitnessSettings,
  silentWitness,
  type WitnessSettings,
} from './witness-settings.js';

export interface ArmerParts extends SupervisorParts {
  /** See `state/witness-attribute.ts`. */
  readonly witness: AttributeReconciler;
}

/** Executes the steps of `fencing/arming.ts`, and reports the result. An armed pair polls nothing. */
export class Armer {
  readonly #parts: ArmerParts;
  readonly #state: ResourceState;
  readonly #tickets: TicketKeeper;
  /** Null without the parameter. Undefined until it has been read. */
  #settings: WitnessSettings | null | undefined;
  /** Why this node, or else its peer, could not take a ticket. */
  #obstacle: string | undefined;
  #partner: string | undefined;
  #isBusy = false;
  /** The steps follow quickly for a while after this time. */
  #changedAt = monotonic();
  #polledAt = -Infinity;
  #logged = '';

  constructor(parts: ArmerParts, state: ResourceState, tickets: TicketKeeper) {
    this.#parts = parts;
    this.#state = state;
    this.#tickets = tickets;
  }

  get settings(): WitnessSettings | null | undefined {
    return this.#settings;
  }

  /** Applies the parameters. Keeps the previous settings while the cluster does not answer. Never throws. */
  async configure(values: ParameterValues): Promise<void> {
    const before = this.#settings;
    this.#settings =
      values.witness.length === 0 ? null : await readWitnessSettings(values).catch(() => before);
    if (this.#settings && !before) this.#changedAt = monotonic();
  }

  /** Undefined without the parameter, once no ticket binds this node. */
  get status(): WitnessStatus | undefined {
    const { own, heartbeat } = this.#tickets;
    if (!this.#settings && !isBound(own)) return undefined;
    const armed = this.#isSteady && partnerOf(this.#state.local.seen) !== undefined;
    const [shared] = this.#parts.launch.shared_disks;
    return {
      ...{ armed, host: heartbeat ? (own?.host ?? null) : null, reason: armed ? null : this.#reason },
      failover_waits:
        shared === undefined ? null : `the old primary may still write to the shared disk ${shared}`,
    };
  }

  /** Runs a step if one is due. Call it on each tick and each heartbeat. Never throws. */
  poke(): void {
    if (!this.#settings && !this.#tickets.own) {
      if (this.#parts.witness.wanted !== null) this.#parts.witness.want(null);
      return;
    }
    const partner = partnerOf(this.#state.local.seen);
    if (partner !== this.#partner)
      [this.#partner, this.#obstacle, this.#changedAt] = [partner, undefined, monotonic()];
    this.#report();
    const since_ms = monotonic() - this.#changedAt;
    const interval_ms =
      since_ms < limits.arming_fast_for_ms ? witnessLimits.beat_ms / 2 : limits.arming_poll_ms;
    const isUrgent = this.#tickets.own?.stage === 'armed';
    if (
      this.#isBusy ||
      (this.#isSteady && !this.#isContactOld) ||
      (!isUrgent && monotonic() - this.#polledAt < interval_ms)
    )
      return;
    [this.#isBusy, this.#polledAt] = [true, monotonic()];
    void this.#step()
      .catch((error: unknown) => {
        this.#parts.log.debug({ error: messageOf(error) }, 'arming step skipped');
      })
      .finally(() => {
        this.#isBusy = false;
        this.#report();
      });
  }

  /** Restores the attribute, which a restart of Pacemaker has dropped. */
  noteProbe(): void {
    void this.#parts.witness.verify();
  }

  /** Deletes the attribute after a stop. The node state attribute then gives the consent. Waits a limited time. */
  async withdraw(): Promise<void> {
    if (this.#parts.witness.wanted === null) return;
    this.#parts.witness.want(null);
    await this.#parts.witness.settle(limits.cluster_tool_ms);
  }

  /** Releases the ticket without the peer's consent. @throws AgentError refused */
  async disarm(force: boolean): Promise<boolean> {
    const wasBound = isBound(this.#tickets.own);
    await this.#tickets.update(async (own) => {
      if (!own || !isBound(own)) return own;
      if (partnerOf(await this.#state.engineStatus()) !== undefined)
        throw new AgentError(
          'refused',
          `${own.peer} is connected: to stop using the witness, remove the parameter witness`,
        );
      const granted = this.#tickets.heartbeat?.view?.granted;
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
    if (own?.stage !== 'armed' || !this.#state.isActive || heartbeat?.view?.peer_armed !== true) return false;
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
    if (partnerOf(this.#state.local.seen) === undefined) return this.#trouble ?? 'the guest is not protected';
    return this.#trouble ?? this.#obstacle ?? 'the nodes are arming';
  }

  #report(): void {
    const [{ own }, { status }] = [this.#tickets, this];
    // The schema drops the private fields.
    const arming = own && v.parse(armingState, own);
    const report: WitnessReport = { ...(status ?? UNUSED), ...(arming && { arming }) };
    if (this.#state.phase !== 'stopping') this.#parts.witness.want(JSON.stringify(report));
    const text = status?.armed
      ? `armed with the witness on ${status.host ?? ''}`
      : `not armed: ${report.reason ?? ''}`;
    if (text !== this.#logged && status) this.#parts.log.info({ witness: text }, 'arming changed');
    this.#logged = text;
  }

  async #step(): Promise<void> {
    const { resource, node: me } = this.#parts.launch;
    const peer = this.#tickets.heartbeat
      ? this.#tickets.own?.peer
      : (partnerOf(this.#state.local.seen) ?? this.#tickets.own?.peer);
    // The query may wait for Corosync. Giving a ticket up needs no answer, and a grant must not wait for one.
    await this.#apply(undefined, undefined, false);
    if (peer === undefined || this.#isSteady) return;
    const reports = await queryAttributes(witnessAttribute(resource));
    if (reports.get(me) !== this.#parts.witness.wanted) void this.#parts.witness.verify();
    const theirs = parseWitnessReport(reports.get(peer));
    const needsState = theirs?.arming?.stage === 'offered' || this.#tickets.heartbeat !== undefined;
    const states = needsState ? await queryAttributes(nodeStateAttribute(resource)) : undefined;
    const isWaiting =
      this.#state.local.seen?.role === 'secondary'
        ? theirs?.arming?.stage !== 'offered'
        : this.#tickets.heartbeat !== undefined;
    if (isWaiting && reports.has(me))
      this.#obstacle = theirs
        ? (theirs.reason ?? undefined)
        : `${peer} does not use the witness: if this lasts, upgrade Kemari there`;
    await this.#apply(theirs, states?.get(peer), true, peer);
    // A released node repeats its consent for as long as the peer may need it.
    const isDone =
      reports.has(me) &&
      !isBound(theirs?.arming) &&
      monotonic() - this.#changedAt >= limits.arming_fast_for_ms;
    if (isDone && (this.#settings === null || partnerOf(this.#state.local.seen) === undefined))
      await this.#tickets.update((own) => Promise.resolve(own?.stage === 'released' ? undefined : own));
  }

  async #apply(
    theirs: WitnessReport | undefined,
    nodeState: string | undefined,
    mayBegin: boolean,
    peer?: string,
  ): Promise<void> {
    let begin: (() => Promise<Arming | undefined>) | undefined;
    await this.#tickets.update(async (own) => {
      const [engine, { heartbeat }] = [await this.#state.engineStatus(), this.#tickets];
      const step = decideArming({
        ...{ own, engine, generation: this.#parts.stateStore.known().generation },
        has_trouble:
          own !== undefined &&
          heartbeat !== undefined &&
          ticketTrouble({ own, heartbeat, settings: this.#settings, engine }) !== undefined,
        witness_hears_peer: (heartbeat?.view?.peer_silent_ms ?? Infinity) < witnessLimits.silence_ms / 2,
        ...{ theirs: theirs?.arming, peer_state: parseNodeState(nodeState) },
      });
      if (step.kind === 'offer' || step.kind === 'bind') {
        if (engine && mayBegin && step.peer === peer) begin = () => this.#takeTicket(step, engine);
        return own;
      }
      if (step.kind !== 'nothing') this.#changedAt = monotonic();
      if (step.kind === 'forget' || !own) return undefined;
      const contact = heartbeat?.contact ?? own.contact;
      if (step.kind === 'advance') return { ...own, stage: step.stage, contact };
      return this.#isContactOld ? { ...own, contact } : own;
    });
    // The witness may be slow, so this runs outside the queue. The next step notices if the engine has changed meanwhile.
    const taken = await begin?.();
    if (!taken) return;
    await this.#tickets.update(() => Promise.resolve(taken));
    this.#changedAt = monotonic();
  }

  async #takeTicket(
    step: Extract<ArmingStep, { readonly peer: string }>,
    engine: EngineStatus,
  ): Promise<Arming | undefined> {
    const [settings, { client }, { resource, node: me }] = [
      this.#settings,
      this.#tickets,
      this.#parts.launch,
    ];
    if (!settings || 'problem' in settings) return undefined;
    // The peer must not take an earlier value of the node state attribute for this node's consent.
    await this.#parts.disk.settle(limits.cluster_tool_ms);
    const offer = step.kind === 'bind' ? step.offer : undefined;
    const host = offer
      ? (settings.hosts.find(({ name }) => name === offer.host) ??
        `${me} does not know the witness on ${offer.host}: check the parameter witness and /etc/hosts`)
      : await chooseWitness(client, settings, [me, step.peer]);
    this.#obstacle = typeof host === 'string' ? host : this.#obstacle;
    if (typeof host === 'string') return undefined;
    const question = offer ? ({ kind: 'ping' } as const) : ({ kind: 'open', resource } as const);
    const reply = await client.ask(host, settings.key, question);
    const ticket = offer?.ticket ?? reply?.ticket?.id;
    this.#obstacle = reply ? undefined : silentWitness(host);
    if (!reply || ticket === undefined) return undefined;
    return {
      ...{ ticket, generation: engine.generation, host: host.name, peer: step.peer },
      ...(offer ? { side: 'secondary', stage: 'bound' } : { side: 'primary', stage: 'offered' }),
      ...{ connections: engine.peer.connections, peer_engine_id: engine.peer.engine_id },
      endpoint: { address: host.address, port: host.port },
      secret: settings.key.secret.toString('hex'),
      contact: { clock_ms: reply.clock_ms, at: monotonic() },
    };
  }
}

const UNUSED: WitnessStatus = {
  armed: false,
  host: null,
  reason: 'the parameter witness is not set',
  failover_waits: null,
};
