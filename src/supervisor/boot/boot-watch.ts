import { basename } from 'node:path';
import { monotonic } from '../../common/clock.js';
import { NO_GENERATIONS, eraOf, type GenerationRange } from '../../common/era.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Candidate } from '../../config/candidate.js';
import type { EngineStatus } from '../../engine/messages.js';
import { lacksAddress } from '../../host/local-address.js';
import type { NodeStates } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import { hasCandidate } from '../../state/durable-transition.js';
import { isForced, readForcedBoot, writeForcedBoot, type ForcedBoot } from '../../state/forced-boot.js';
import { permitConfiguredDisks, revokePermit } from '../../state/overwrite-permit.js';
import { readSpec } from '../../state/launch.js';
import { readSyncRecord } from '../../state/sync-record.js';
import { currentStores } from '../../fencing/promotion/device-stores.js';
import type { BootEvidence } from '../../fencing/promotion/evidence.js';
import type { EngineSession } from '../process/engine-session.js';
import { advise } from './advise.js';
import { candidateAttribute, forcedBootAttribute, type Advice } from './attributes.js';
import { BootGate } from './boot-gate.js';
import { BootOrder } from './boot-order.js';
import { CopiesWatch } from './copies-watch.js';
import {
  isDiscarded,
  isFirstStart,
  isRedundant,
  lacksDigests,
  needsDigests,
  rivalsOf,
} from './decide-first-start.js';
import { decideRejoin, hasReplicas, peerInLaterEra, type Rejoin } from './decide-rejoin.js';
import { LocalCandidate } from './local-candidate.js';
import { VotingWatch } from './voting-watch.js';
import type { SupervisorParts } from '../cluster/parts.js';

/**
 * Collects and publishes the facts about the disks that generations do not cover: the candidates of a first start, a
 * forced boot, an unfinished restore, a replaced disk and a rollback. It tells the engine which primaries may overwrite the local disks.
 */
export class BootWatch {
  readonly gate: BootGate;
  readonly voting: VotingWatch;
  readonly #parts: SupervisorParts;
  readonly #local: LocalCandidate;
  readonly #copies: CopiesWatch;
  readonly #order: BootOrder;
  /** Null until forced-boot.json has been read. */
  #record: ForcedBoot | undefined | null = null;
  #peers: NodeStates;
  #candidates: ReadonlyMap<string, Candidate> = new Map();
  #records: readonly ForcedBoot[] = [];
  #inconsistent: ReadonlySet<string> = new Set();
  #accepted: GenerationRange | undefined;
  #obstacles: Pick<BootEvidence, 'copies' | 'awaited_vm'> = {};
  #isCompared = false;
  #hasPermitted = false;
  #advice: { readonly text: string | null; readonly since: number } = { text: null, since: 0 };

  constructor(parts: SupervisorParts) {
    const { launch, log, paths, cluster } = parts;
    this.#parts = parts;
    this.gate = new BootGate(parts);
    this.voting = new VotingWatch(parts);
    this.#local = new LocalCandidate(paths, log);
    this.#copies = new CopiesWatch(parts);
    this.#order = new BootOrder(paths, cluster);
    this.#peers = new Map(launch.peers.map((node) => [node, undefined]));
  }

  /** The peers' states at the last `query`, without the voting-only nodes. */
  get peers(): NodeStates {
    return this.#peers;
  }

  /** The input to the cold-boot decision, as of the last `query`. */
  get evidence(): BootEvidence {
    const durable = this.#parts.stateStore.known();
    const firstStart = this.#firstStart(durable);
    return {
      is_forced: isForced(this.#record ?? undefined, durable),
      is_uncompared: isFirstStart(firstStart) && !this.#isCompared,
      rivals: rivalsOf(firstStart),
      inconsistent: this.#inconsistent,
      ...this.#obstacles,
    };
  }

  /**
   * Runs while the engine is empty. Reads the peers' states, and then only what those states need. Never throws.
   * @returns whether the queries worked, as shown by the presence of this node's own attributes
   */
  async query(max_age_ms = 0): Promise<boolean> {
    const { launch, stateStore, paths, cluster } = this.#parts;
    const { node: me } = launch;
    const states = await cluster.attribute('node_state', max_age_ms);
    const peers = await this.voting.peersIn(states);
    const durable = stateStore.known();
    const hasGuestRun = !isFirstStart({ durable, peer_disks: peers });
    const isCandidate = hasCandidate(durable) && (!hasGuestRun || launch.copies === 'written');
    const own = isCandidate ? await this.#publishCandidate() : [];
    const hasDisks = own !== undefined && own.length > 0;
    const mayHaveDiverged =
      hasReplicas(launch, durable) &&
      [...peers.values()].some((one) => one && eraOf(one.generation) !== eraOf(durable.generation));
    const mayBootElsewhere =
      launch.boot_elsewhere && ![...peers.values()].some((one) => one?.role === 'primary');
    const none = new Map<string, never>();
    const [candidates, records, inconsistent] = await Promise.all([
      hasDisks ? cluster.attribute('candidate').then((values) => candidateAttribute.parse(values)) : none,
      mayHaveDiverged || (hasDisks && hasGuestRun) ? cluster.attribute('forced_boot') : none,
      mayBootElsewhere ? cluster.attribute('inconsistency') : none,
    ]);
    if (this.#record === null) this.#setRecord(await readForcedBoot(paths));
    const forcedBoots = [...forcedBootAttribute.parse(records).values()];
    this.#obstacles = await this.#findObstacles(durable, peers, forcedBoots);
    this.#peers = peers;
    // This node's own attribute proves that the query worked.
    this.#isCompared = own !== undefined && (!hasDisks || candidates.has(me));
    this.#candidates = hasDisks ? new Map([...candidates, [me, own]]) : none;
    this.#records = forcedBoots;
    this.#inconsistent = new Set(inconsistent.keys());
    // A node that has run the guest computes no more digests.
    const isComparable = ([node, other]: [string, Candidate]) =>
      hasDisks && node !== me && needsDigests(own, other) && !(hasGuestRun && lacksDigests(other));
    if (hasDisks && lacksDigests(own) && [...candidates].some(isComparable)) this.#local.digest();
    return states.has(me) && !this.evidence.is_uncompared;
  }

  async #findObstacles(durable: DurableState, peers: NodeStates, published: readonly ForcedBoot[]) {
    if ([...peers.values()].some((one) => one?.role === 'primary' || one?.role === 'replica')) {
      this.#copies.guestRuns();
      return {};
    }
    const records = this.#record ? [this.#record, ...published] : published;
    return {
      copies: await this.#copies.query(durable, peers, records),
      awaited_vm: await this.#order.awaited(),
    };
  }

  /** Waits for the attribute, because the peers take a node state without a candidate as a node without data. */
  async #publishCandidate(): Promise<Candidate | undefined> {
    await this.#local.inspect();
    const { current } = this.#local;
    if (!current || current.length === 0) return current;
    this.#parts.store.update({ candidate: JSON.stringify(current) });
    await this.#parts.attributes.settle(['candidate']);
    return current;
  }

  #setRecord(record: ForcedBoot | undefined): void {
    this.#record = record;
    if (record) this.#parts.store.update({ forced_boot: JSON.stringify(record) });
  }

  /**
   * Acts on the last query, and publishes the advice. Never throws.
   * @param mayBoot this node offers a promotion
   */
  async apply(session: EngineSession, engine: EngineStatus, mayBoot: boolean): Promise<void> {
    const { launch, stateStore, log } = this.#parts;
    try {
      if (engine.peer.connected && engine.peer.node !== null)
        await this.voting.noteConnected(engine.peer.node);
      if (engine.state === 'empty') await this.#yieldToChoice();
      else if (!hasCandidate(stateStore.known())) this.#local.cancel();
      if (engine.state !== 'empty') this.#copies.guestRuns();
      const durable = stateStore.known();
      if (engine.state === 'protected') await this.#endDiscard(engine.peer.node);
      const rejoin = this.#rejoin(durable);
      const facts = {
        may_boot: mayBoot,
        is_inconsistent: engine.half_copies,
        kept_from: rejoin.kept_from,
        has_copies: launch.copies !== 'none',
        ...currentStores(launch, durable),
      };
      const { resource } = launch;
      const { clone = `${resource}-clone` } = this.#parts.store.model;
      const evidence = { ...this.#firstStart(durable), ...facts, resource, clone, durable };
      const isEmpty = engine.state === 'empty';
      const missing_address = isEmpty ? await this.#missingAddress() : undefined;
      const { boot_wait } = this.#parts.store.model;
      const advice = boot_wait
        ? boot_wait.advice
        : (this.#adviseRejection() ?? advise({ ...evidence, ...this.#obstacles, missing_address }));
      this.#advise(isEmpty ? advice : undefined);
      const mayResync = durable.generation > 0 || this.gate.ownsReplicas;
      if (mayResync !== undefined) await this.#accept(session, mayResync ? rejoin.accepted : NO_GENERATIONS);
    } catch (error) {
      if (error !== stateStore.failure) log.warn(messageOf(error));
    }
  }

  #adviseRejection(): Advice | undefined {
    const { launch, attributes, paths } = this.#parts;
    if (attributes.rejection === undefined) return undefined;
    return {
      reason: `${launch.node} ${attributes.rejection}`,
      next_step: `read the whole error in ${paths.log} on ${launch.node}, and correct the value that it names`,
    };
  }

  async #missingAddress(): Promise<string | undefined> {
    const record = await readSyncRecord(this.#parts.paths);
    return record && (await lacksAddress(record.address)) ? record.address : undefined;
  }

  /** Gives up the right to boot alone once another node has later writes, and releases disks that are not needed. */
  async #yieldToChoice(): Promise<void> {
    const { launch, stateStore, paths, engine_executable, log } = this.#parts;
    const durable = stateStore.known();
    const mayBootAlone = durable.sync === 'solo' || durable.sync === 'clean';
    // A single peer replicates to this node. Several peers may run the guest among themselves.
    const isOvertaken =
      this.#peers.size > 1
        ? [...this.#peers.values()].some((one) => (one?.generation ?? 0) > durable.generation)
        : peerInLaterEra(durable.generation, this.#peers) !== undefined;
    const isBehind = this.#obstacles.copies?.is_behind === true;
    if (mayBootAlone && (isOvertaken || isBehind)) await stateStore.save({ sync: 'outdated' });
    const isSpare = this.#isDiscarded() || isRedundant(this.#firstStart(durable));
    const mayOverwrite = isSpare && launch.copies === 'written' && this.gate.ownsDisks;
    if (mayOverwrite === this.#hasPermitted) return;
    if (mayOverwrite) {
      await permitConfiguredDisks(paths, engine_executable);
      log.info('a resync may overwrite the local disks: another node has the same data, or was chosen');
    } else await this.#revokePermits();
    this.#hasPermitted = mayOverwrite;
  }

  /** A choice at the first start permits one resync. A block device would otherwise match its fingerprint forever. */
  async #endDiscard(synced: string | null): Promise<void> {
    if (!this.#record || synced === null || !Object.hasOwn(this.#record.discards, synced)) return;
    const discards = Object.fromEntries(
      Object.entries(this.#record.discards).filter(([node]) => node !== synced),
    );
    const record = { ...this.#record, discards };
    this.#setRecord(record);
    await writeForcedBoot(this.#parts.paths, record);
  }

  async #revokePermits(): Promise<void> {
    const { paths } = this.#parts;
    for (const { marks } of (await readSpec(paths)).machine.disks)
      if (marks !== null) await revokePermit(paths, basename(marks, '.marks'));
  }

  async #accept(session: EngineSession, range: GenerationRange): Promise<void> {
    if (this.#accepted?.first === range.first && this.#accepted.last === range.last) return;
    const { launch, paths } = this.#parts;
    const isReplicated =
      launch.copies !== 'none' || (await readSpec(paths)).machine.disks.some(({ marks }) => marks !== null);
    if (isReplicated) await session.acceptGenerations(range);
    this.#accepted = range;
  }

  /** Publishes advice once it has lasted, because the nodes of a starting cluster report one after the other. */
  #advise(advice: ReturnType<typeof advise>): void {
    const text = advice ? JSON.stringify(advice) : null;
    if (text !== this.#advice.text) this.#advice = { text, since: monotonic() };
    const { store, log } = this.#parts;
    if (!advice) store.update({ advice: null });
    else if (text !== store.model.advice && monotonic() - this.#advice.since >= limits.peer_states_ms) {
      log.warn(`${advice.reason}. Next step: ${advice.next_step}`);
      store.update({ advice: text });
    }
  }

  /**
   * Adopts the generation in forced-boot.json, which permits a cold boot without the peers.
   * @throws AgentError refused, state-unusable
   */
  async force({ state, half_copies }: EngineStatus): Promise<void> {
    const { launch, paths, stateStore, log } = this.#parts;
    const record = await readForcedBoot(paths);
    if (state !== 'empty' || half_copies || !record || record.generation <= stateStore.known().generation)
      throw new AgentError(
        'refused',
        `the state of ${launch.resource} has changed: repeat kemari force-boot`,
      );
    await stateStore.save({ generation: record.generation, owner: launch.node, sync: 'clean' });
    this.#setRecord(record);
    log.warn({ generation: record.generation }, 'kemari force-boot has chosen the disks of this node');
  }

  /** Withdraws a permit that would not notice a later change of the disks. Never throws. */
  async stop(): Promise<void> {
    this.#local.cancel();
    await this.gate.stop();
    if (this.#hasPermitted) await this.#revokePermits().catch(() => undefined);
  }

  #firstStart(durable: DurableState) {
    return { me: this.#parts.launch.node, durable, peer_disks: this.#peers, candidates: this.#candidates };
  }

  #isDiscarded(): boolean {
    const { node } = this.#parts.launch;
    const own = this.#candidates.get(node);
    return own !== undefined && isDiscarded(node, own, this.#records);
  }

  #rejoin(durable: DurableState): Rejoin {
    const facts = { peer_disks: this.#peers, records: this.#records, is_discarded: this.#isDiscarded() };
    return decideRejoin({ durable, launch: this.#parts.launch, ...facts });
  }
}
