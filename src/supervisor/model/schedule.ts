// When the supervisor queries the cluster outside an operation. Pure.
import { limits } from '../../common/limits.js';
import { isActive, isCibHeld, isReplicaCutOff, type Model } from './model.js';

/** The pause between two answers of an armed primary. It exceeds half a tick, so that one check follows each tick. */
export const STALL_POLL_MS = 525;
/** A status request is late after this time. A data thread that is inactive for as long is checked more often. */
export const SUSPICION_MS = 325;

/** The pause after a read of the configuration, as a multiple of its duration, and the limit of that pause. */
const SLOW_READ_FACTOR = 30;
const SLOW_READ_PAUSE_MS = 30_000;

/** A new event waits this long for its record. The cluster then knows its cause. */
const HISTORY_DELAY_MS = 2000;
/** The same during the fencing of the old primary. Other VMs may still wait for their promotions. */
const HISTORY_FAILOVER_MS = 15_000;
/** How often a node copies the events of the others. */
const HISTORY_POLL_MS = 60_000;

/** The last run of a job. Both times are -Infinity before the first. */
export interface Run {
  readonly began_at: number;
  readonly ended_at: number;
}

/** Returns the time of the job's next run, or Infinity if it has nothing to do. */
type Rule = (model: Model, last: Run, now: number) => number;

/** A time that is not set never comes. */
function after(since: number | undefined, last: Run, interval_ms: number): number {
  return Math.max(since ?? Infinity, last.ended_at) + interval_ms;
}

/** Jobs with this rule share one wakeup. */
const everyTick: Rule = ({ started_at }, last) => {
  const ticks = Math.floor(Math.max(last.ended_at - started_at, 0) / limits.tick_ms);
  return started_at + (ticks + 1) * limits.tick_ms;
};

/** A guest waits, so the first polls are fast. */
function fencingPollMs(since: number, now: number): number {
  return now - since < limits.fencing_fast_poll_for_ms ? limits.fencing_poll_ms : limits.tick_ms;
}

/** Rounds down to a multiple of the interval. The supervisors of a node then poll together, and share their queries. */
function inStep(due: number, interval_ms: number): number {
  return Math.floor(due / interval_ms) * interval_ms;
}

/** Maintenance of the CIB waits for operations and for the hold. */
function whenQuiet(rule: Rule): Rule {
  return (model, last, now) =>
    isActive(model) && model.operations.length === 0 && !isCibHeld(model, now)
      ? rule(model, last, now)
      : Infinity;
}

/** The guest may be waiting for the fencing of its peer, or for a promote. */
function mayAwaitPacemaker({ observation }: Model): boolean {
  const engine = observation?.engine;
  if (!engine) return false;
  const hasPeer = ['in-sync', 'protected', 'frozen'].includes(engine.state);
  return hasPeer ? !engine.peer.connected || engine.peer.silent : engine.journal?.state === 'waiting';
}

export const SCHEDULE = {
  /** Refreshes the observation. An empty instance then reads its peers' states. */
  tick: everyTick,
  /** With protect=false, the primary is about to close the link. Its output then waits until this node has noticed that. */
  link({ protect, observation }, last) {
    const { state, peer } = observation?.engine ?? {};
    const isExpected = protect === false && state === 'in-sync' && peer?.connected === true;
    return isExpected ? last.ended_at + limits.link_poll_ms : Infinity;
  },
  grant: ({ is_grant_due }) => (is_grant_due ? -Infinity : Infinity),
  fencing({ fencing, link_down_at }, last, now) {
    if (fencing === 'waiting') return last.ended_at + fencingPollMs(link_down_at ?? now, now);
    return fencing === 'due' ? -Infinity : Infinity;
  },
  /** A pair with a witness is tuned for a short gap, so its primary is also checked between two ticks. */
  hung_primary(model, last) {
    if (model.is_stall_suspected) return last.ended_at + limits.hang_poll_ms;
    const { engine, seen_at = -Infinity } = model.observation ?? {};
    if (!isActive(model) || engine?.state !== 'protected') return Infinity;
    if (!model.witness) return last.ended_at + limits.tick_ms;
    // The check judges a silent engine by its own last answer, so it needs one of this pair.
    const isNew = last.began_at < (model.protected_at ?? Infinity);
    if (isNew || engine.data_thread_idle_ms >= SUSPICION_MS) return last.ended_at + limits.fencing_poll_ms;
    return Math.max(last.ended_at, seen_at) + STALL_POLL_MS;
  },
  /** A hold shows that the witness has lost the primary's supervisor. The polls of many VMs would delay their promotions. */
  takeover(model, { began_at, ended_at }, now) {
    if (!isReplicaCutOff(model) || model.operations.length > 0 || isCibHeld(model, now)) return Infinity;
    const isRecent = now - (model.link_down_at ?? now) < limits.hang_max_ms;
    const pause_ms = model.witness && isRecent ? limits.hang_poll_ms : limits.tick_ms;
    return Math.max(began_at + pause_ms, ended_at + limits.hang_poll_ms);
  },
  hung_replica: (model, last) =>
    model.is_engine_hung && isActive(model) ? last.ended_at + limits.tick_ms : Infinity,
  blocked: ({ blocked_at }, last, now) => after(blocked_at, last, fencingPollMs(blocked_at ?? now, now)),
  /** A slow run lengthens the pause, so that the queries of many VMs leave CPU time for their guests. */
  busy(model, { began_at, ended_at }, now) {
    const isDue = model.failover_while_busy && isActive(model) && model.operations.length === 0;
    const isUrgent = mayAwaitPacemaker(model);
    // A guest that has resumed before the fencing no longer waits, but its old primary must still be fenced.
    if (!isDue || (!isUrgent && model.unfenced === undefined)) return Infinity;
    if (!isUrgent || model.busy_at === undefined) return inStep(ended_at + limits.tick_ms, limits.tick_ms);
    const duration_ms = Math.min(ended_at - began_at || 0, limits.tick_ms);
    const poll_ms = fencingPollMs(model.link_down_at ?? model.busy_at, now);
    return inStep(ended_at + duration_ms + poll_ms, poll_ms);
  },
  unpromoted: whenQuiet(({ observation }, last) =>
    after(observation?.resumed_at, last, limits.unpromoted_check_ms),
  ),
  postponed: ({ move_wait, operations }, last) =>
    move_wait === 'postponed' && operations.length === 0 ? last.ended_at + limits.postpone_step_ms : Infinity,
  boot: (model, last) =>
    isActive(model) ? after(model.boot_wait?.at, last, limits.boot_check_ms) : Infinity,
  announce: ({ unfenced }, last) => inStep(after(unfenced?.at, last, limits.announce_ms), limits.tick_ms),
  journal(model, last) {
    const { state, journal } = model.observation?.engine ?? {};
    const isWaiting = model.phase !== 'lost' && journal?.state === 'waiting' && state !== 'in-sync';
    return isWaiting ? last.ended_at + limits.journal_poll_ms : Infinity;
  },
  journal_recovery({ phase, observation }, last) {
    const hasJournal = phase !== 'lost' && observation?.durable.journal !== undefined;
    return hasJournal ? last.ended_at + limits.journal_recovery_poll_ms : Infinity;
  },
  report: ({ report_at }, last) => Math.max(report_at ?? Infinity, last.ended_at + limits.report_poll_ms),
  arming({ arming_at }, last, now) {
    if (arming_at === undefined) return Infinity;
    const isRecent = now - arming_at < limits.arming_fast_for_ms;
    return last.began_at + (isRecent ? limits.arming_fast_poll_ms : limits.arming_poll_ms);
  },
  network(model, last, now) {
    if (!model.port_trouble || !isActive(model) || model.operations.length > 0) return Infinity;
    const { at, due, is_fault } = model.port_trouble;
    if (last.began_at < due) return due;
    const slow_ms = is_fault ? limits.network_poll_ms : limits.network_isolated_poll_ms;
    return last.began_at + (now - at < limits.network_fast_for_ms ? limits.tick_ms : slow_ms);
  },
  /** Pacemaker sends no reload for the sync addresses and the key file, or to a node that it has just demoted. */
  settings(model, last, now) {
    if (!isActive(model) || !model.has_initial_score || model.operations.includes('promote')) return Infinity;
    const state = model.observation?.engine?.state;
    const isChanging = now - (model.settings_changed_at ?? -Infinity) < limits.settings_poll_ms;
    if (isChanging || (state === 'empty' && model.has_pending_settings))
      return last.ended_at + limits.settings_changing_poll_ms;
    // During a hold, the peer has just failed. An early pass would take the CPU from the promotions of other VMs.
    const isAlone = (state === 'solo' || state === 'frozen') && !isCibHeld(model, now);
    return last.ended_at + (isAlone ? limits.settings_unprotected_poll_ms : limits.settings_poll_ms);
  },
  /** A new pair and a changed parameter are checked soon. */
  next_boot: whenQuiet(({ observation, next_boot = {}, protected_at, settings_changed_at }, last) => {
    const state = observation?.engine?.state;
    if (state !== 'protected' && state !== 'in-sync' && state !== 'solo') return Infinity;
    const changed_at = Math.max(protected_at ?? -Infinity, settings_changed_at ?? -Infinity);
    const isUnsettled = last.began_at < changed_at || Object.values(next_boot).some(Boolean);
    return last.ended_at + (isUnsettled ? limits.next_boot_recheck_ms : limits.next_boot_check_ms);
  }),
  media: whenQuiet(({ observation }, last) => {
    const { state, drives } = observation?.engine ?? {};
    if (!drives?.some(({ kind }) => kind === 'cdrom')) return Infinity;
    const isUnpaired = state === 'empty' || state === 'solo';
    return last.ended_at + (isUnpaired ? limits.media_unpaired_check_ms : limits.replica_check_ms);
  }),
  verify: ({ started_at }, last) => after(started_at, last, limits.verify_ms),
  probe_record: whenQuiet(({ probed_at }, last) => after(probed_at, last, limits.probe_record_ms)),
  /** No event announces an edit of the domain XML. */
  pending: whenQuiet(({ observation }, last) =>
    observation?.engine ? last.ended_at + limits.pending_check_ms : Infinity,
  ),
  history: whenQuiet(({ started_at, history_at = started_at, unfenced }, last) => {
    const poll = after(started_at, last, HISTORY_POLL_MS);
    const due = last.began_at <= history_at ? Math.min(history_at + HISTORY_DELAY_MS, poll) : poll;
    return Math.max(due, (unfenced?.at ?? -Infinity) + HISTORY_FAILOVER_MS);
  }),
  cib_file: everyTick,
  /**
   * A change of the configuration can delete the added settings. While there is none, the interval doubles each time.
   * All VMs read the whole configuration, so a slow read lengthens the pause. Their reads would keep a busy node saturated.
   */
  cib_settings: whenQuiet(({ started_at, cib_change }, last) => {
    const unchanged_ms = Math.max(last.began_at - (cib_change?.at ?? started_at), 0);
    const pause_ms = Math.min(limits.cib_settings_first_ms + unchanged_ms, limits.cib_settings_max_ms);
    const relief_ms = Math.min((last.ended_at - last.began_at || 0) * SLOW_READ_FACTOR, SLOW_READ_PAUSE_MS);
    return after(started_at, last, Math.max(pause_ms, relief_ms));
  }),
  /** The search repeats, because a node restores its operation history when a new DC is elected. */
  degraded: whenQuiet(({ protected_at = Infinity }, last) =>
    last.began_at < protected_at
      ? protected_at + limits.degraded_settle_ms
      : last.began_at + limits.degraded_check_ms,
  ),
} satisfies Record<string, Rule>;

export type Job = keyof typeof SCHEDULE;
