// Records the events of this instance, and copies those of the other nodes.
//
// An operation only notes an event in memory. The queries and the writes follow in a scheduled job, after the failover.
import { isDeepStrictEqual } from 'node:util';
import { bounded } from '../../common/bounded.js';
import { monotonic, wallClock } from '../../common/clock.js';
import { elide, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { AttributeKey } from '../../common/node-attributes.js';
import { SerialQueue } from '../../common/serial-queue.js';
import { formatTimestamp } from '../../common/timestamp.js';
import type { EngineStatus } from '../../engine/messages.js';
import {
  CAUSE_CHARACTERS,
  EVENTS_PER_KIND,
  mergeEvents,
  type EventOf,
  type HistoryEvent,
} from '../../history/events.js';
import { fromAttribute, loadEvents, saveEvents, toAttribute } from '../../history/record.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { attributeText, type Condition } from '../model/condition.js';
import type { GuestStart } from '../model/store.js';
import { causeOn, coldBootCause, type NodeEvidence } from './causes.js';

/** How long a stop waits for the causes, and then for the file. */
const FINISH_MS = 1000;

const AFTER = {
  failover: 'after the failover',
  move: 'after the move',
  'cold-boot': 'after the boot',
} as const;

/** An event that is not in the record yet. */
interface Draft {
  event: HistoryEvent;
  /** The node whose state may give a better cause. */
  readonly suspect: string | null;
}

export class HistoryKeeper {
  readonly #parts: SupervisorParts;
  readonly #writes = new SerialQueue();
  #stored: Promise<HistoryEvent[]> | undefined;
  #events: readonly HistoryEvent[] = [];
  #saved: readonly HistoryEvent[] | undefined;
  #drafts: Draft[] = [];
  /** The attribute values that the record includes. */
  #merged: ReadonlySet<string> = new Set();
  #period: (Draft & { event: EventOf<'unprotected'> }) | undefined;
  #lastStart: EventOf<'unprotected'>['after'];
  #hasReplica = false;
  /** The last condition of the running guest. */
  #condition: Condition | undefined;
  #isFailing = false;

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
  }

  /** The guest has begun to run on this node. */
  noteStart(start: GuestStart): void {
    const own = { time_ms: wallClock(), node: this.#parts.launch.node };
    this.#endPeriod();
    this.#lastStart = start.kind;
    if (start.kind === 'cold-boot') {
      const { cause, suspect } = coldBootCause(start.states, start.is_forced);
      this.#note({ event: { ...own, kind: start.kind, cause, number: 1 }, suspect });
      return;
    }
    const { kind, from, heard_at } = start;
    const cause = `${from ?? 'the primary'} stopped responding`;
    const event: HistoryEvent =
      kind === 'move'
        ? { ...own, kind, from, cause: 'a command or a constraint asked for it' }
        : { ...own, kind, from, cause, gap_ms: Math.max(monotonic() - heard_at, 0), number: 1 };
    this.#note({ event, suspect: from });
  }

  noteBackup(cause: string): void {
    this.#note({
      event: { kind: 'backup', time_ms: wallClock(), node: this.#parts.launch.node, cause },
      suspect: null,
    });
  }

  /** Begins or ends a period without protection. */
  see(condition: Condition | undefined, { state, peer }: Pick<EngineStatus, 'state' | 'peer'>): void {
    const { launch, store } = this.#parts;
    const hasReplica = state === 'in-sync';
    // A new secondary fetches what has happened in its absence.
    if (hasReplica && !this.#hasReplica) store.update({ history_at: monotonic() });
    this.#hasReplica = hasReplica;
    if (state === 'ended') this.#reportEnd();
    this.#condition = condition;
    const after = condition && this.#lastStart;
    if (condition) this.#lastStart = undefined;
    const role = condition?.name === 'unready' ? 'secondary' : 'primary';
    const isUnprotected = condition !== undefined && condition.name !== 'protected';
    if (!isUnprotected || this.#period?.event.role !== role) this.#endPeriod();
    if (!isUnprotected || this.#period) return;
    const cause = after ? AFTER[after] : (condition.reason ?? 'the replica was being built again');
    const isAboutPeer = !after && ['frozen', 'unprotected', 'syncing'].includes(condition.name);
    this.#period = {
      event: {
        kind: 'unprotected',
        time_ms: wallClock(),
        node: launch.node,
        role,
        cause,
        ...(after && { after }),
      },
      suspect: isAboutPeer && condition.cause?.code !== 'protection-off' ? peer.node : null,
    };
    this.#note(this.#period);
  }

  /** Merges the new events, the file and the records of all nodes. Then publishes and stores the result. */
  async exchange(): Promise<void> {
    const { cluster, attributes, paths } = this.#parts;
    this.#stored ??= loadEvents(paths);
    const stored = await bounded('reading history.json', this.#stored, limits.disk_stuck_ms);
    this.#saved ??= this.#events = mergeEvents([stored]);
    const values = new Set((await cluster.attribute('history')).values());
    const news = [...values].filter((value) => !this.#merged.has(value)).map(fromAttribute);
    this.#merged = values;
    if (news.length > 0) this.#events = mergeEvents([this.#events, ...news]);
    const drafts = [...this.#drafts];
    for (const draft of drafts) await this.#explain(draft);
    this.#commit(drafts);
    await attributes.verify('history', limits.verify_ms);
  }

  /** Ends the period at a stop, and stores what is new. Waits a limited time, and never throws. */
  async finish(): Promise<void> {
    this.#endPeriod();
    // A write without the file's events would lose them.
    if (this.#drafts.length === 0 || !this.#saved) return;
    // A failed instance may hold up a failover, so it asks for no causes.
    const explained = this.#parts.store.model.failure
      ? []
      : this.#drafts.map((draft) => this.#explain(draft));
    await bounded('finding the causes', Promise.all(explained), FINISH_MS).catch(this.#warn);
    this.#commit(this.#drafts);
    const writes = [this.#writes.run(() => Promise.resolve()), this.#parts.attributes.settle(['history'])];
    await bounded('writing the history', Promise.all(writes), FINISH_MS).catch(this.#warn);
  }

  /** Tells the node that boots the guest next why it has ended. */
  #reportEnd(): void {
    if (!this.#condition) return;
    const { launch, store } = this.#parts;
    const { name, reason } = this.#condition;
    const how =
      name === 'unhealthy' || name === 'crashed'
        ? `was stopped on ${launch.node}: ${reason ?? name}`
        : `powered off on ${launch.node}`;
    store.update({ guest_end: `${formatTimestamp(wallClock())}: it ${attributeText(how)}` });
  }

  #note(draft: Draft): void {
    draft.event.cause = elide(draft.event.cause, CAUSE_CHARACTERS);
    this.#drafts = [...this.#drafts.filter((one) => one !== draft), draft].slice(-EVENTS_PER_KIND);
    this.#parts.store.update({ history_at: monotonic() });
  }

  #endPeriod(): void {
    const period = this.#period;
    if (!period) return;
    this.#period = undefined;
    period.event = { ...period.event, end_ms: Math.max(wallClock(), period.event.time_ms) };
    this.#note(this.#drafts.includes(period) ? period : { event: period.event, suspect: null });
  }

  async #explain(draft: Draft): Promise<void> {
    if (draft.suspect === null) return;
    const cause = causeOn(await this.#evidenceOn(draft.suspect, draft.event), draft.event, this.#events);
    if (cause !== undefined) draft.event = { ...draft.event, cause: elide(cause, CAUSE_CHARACTERS) };
  }

  /** A failed query leaves its part of the evidence out. */
  async #evidenceOn(node: string, { kind }: HistoryEvent): Promise<NodeEvidence> {
    const { cluster } = this.#parts;
    const valueOf = async (key: AttributeKey): Promise<string | undefined> =>
      (await cluster.attribute(key)).get(node);
    const isFailure = kind === 'failover' || kind === 'cold-boot';
    const status = isFailure ? undefined : await cluster.status(limits.shared_answer_ms).catch(this.#warn);
    return {
      node,
      status: status?.nodes.find(({ name }) => name === node),
      last_failure: await valueOf('last_failure'),
      guest_end: kind === 'cold-boot' ? await valueOf('guest_end') : undefined,
      host_warning: kind === 'move' ? await valueOf('host_warning') : undefined,
      protection: kind === 'move' ? await valueOf('protection') : undefined,
    };
  }

  #commit(drafts: readonly Draft[]): void {
    const { store } = this.#parts;
    const added = [...drafts.map(({ event }) => event), ...this.#abandonedPeriods()];
    this.#drafts = this.#drafts.filter((draft) => !drafts.includes(draft));
    if (added.length > 0) this.#events = mergeEvents([this.#events, added]);
    if (this.#events.length === 0) return;
    if (isDeepStrictEqual(this.#events, this.#saved) && store.model.history !== undefined) return;
    store.update({ history: toAttribute(this.#events) });
    // The next exchange repeats a write that has failed.
    this.#writes.run(() => this.#save()).catch(this.#warn);
  }

  async #save(): Promise<void> {
    const events = this.#events;
    if (isDeepStrictEqual(events, this.#saved)) return;
    await saveEvents(this.#parts.paths, events);
    this.#saved = events;
    this.#isFailing = false;
  }

  /** Ends the periods that an earlier supervisor has left open, once the guest is protected here. */
  #abandonedPeriods(): HistoryEvent[] {
    const { launch, store } = this.#parts;
    if (this.#period || store.model.condition?.name !== 'protected') return [];
    const open = this.#events.filter((event) => event.kind === 'unprotected' && event.end_ms === undefined);
    const isNoted = ({ time_ms }: HistoryEvent): boolean =>
      this.#drafts.some(({ event }) => event.time_ms === time_ms);
    return open
      .filter((event) => event.node === launch.node && !isNoted(event))
      .map((event) => ({ ...event, end_ms: Math.max(wallClock(), event.time_ms) }));
  }

  readonly #warn = (error: unknown): undefined => {
    if (!this.#isFailing)
      this.#parts.log.warn(
        { error: messageOf(error) },
        'failed to update the history; the guest is not affected',
      );
    this.#isFailing = true;
  };
}
