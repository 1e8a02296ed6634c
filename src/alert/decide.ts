// Decides which messages a recipient is due for one VM. Pure.
//
//   none ──► unprotected ◄──► down       Each of these steps, and each cold boot, sends the message `incident`.
//    ▲            │            │
//    └────────────┴────────────┘         The step to `none` sends the message `protected`.
//
// The history shows an incident that has already ended. The status shows one that no supervisor could record.
import type { HistoryEvent } from '../history/events.js';
import type { ClusterStatus } from '../pacemaker/cluster-status.js';

/** How long the resync after a move may take, and how long a guest may be absent, before that is an incident. */
export const GRACE_MS = 30_000;
/** A time that is further ahead comes from a wrong clock. */
const FUTURE_MS = 3_600_000;

export const SEVERITIES = ['none', 'unprotected', 'down'] as const;
export type Severity = (typeof SEVERITIES)[number];

/** What a recipient has been told about one VM. */
export interface Told {
  /** The severity of the open incident. */
  readonly severity: Severity;
  /** The events up to this time belong to incidents that have ended. */
  readonly until_ms: number;
  /** The last cold boot that a message of the open incident has reported. */
  readonly boot_ms?: number | undefined;
}

export interface Evidence {
  readonly told: Told;
  readonly history: readonly HistoryEvent[];
  /** What the status shows now. */
  readonly current: Severity;
  /** For how long the status has shown that. */
  readonly current_for_ms: number;
  readonly now_ms: number;
}

export interface Notice {
  readonly kind: 'incident' | 'protected';
  /** The events of the incident so far, the oldest first. */
  readonly events: readonly HistoryEvent[];
  /** What the recipient knows once it has this message. */
  readonly told: Told;
}

export interface Decision {
  readonly notices: readonly Notice[];
  /** A message becomes due if nothing changes. Pacemaker sends no event for that. */
  readonly is_pending: boolean;
}

export function decide(evidence: Evidence): Decision {
  const { told, history, current, current_for_ms, now_ms } = evidence;
  const isLasting = current_for_ms >= GRACE_MS;
  const is_pending = current !== 'none' && current !== told.severity && !isLasting;
  // A failover or a boot may be under way. Its event makes the better message.
  if (current === 'down' && !isLasting) return { notices: [], is_pending };

  const isPlausible = (time_ms: number): boolean => time_ms <= now_ms + FUTURE_MS;
  const until_ms = isPlausible(told.until_ms) ? told.until_ms : now_ms - GRACE_MS;
  const events = history.filter(
    (event) => event.time_ms > until_ms && isPlausible(event.time_ms) && isIncident(event, evidence),
  );
  const boot_ms = events.findLast(({ kind }) => kind === 'cold-boot')?.time_ms ?? told.boot_ms;
  const hasBooted = boot_ms !== told.boot_ms;
  const hasBegun = hasBooted || (told.severity === 'none' && events.length > 0);
  const severity = isLasting && current !== 'none' ? current : hasBegun ? 'unprotected' : told.severity;
  const notices: Notice[] = [];
  // The last message of an open incident lists its events in any case.
  const isOver = current === 'none' && told.severity !== 'none';
  if ((severity !== told.severity || hasBooted) && !isOver)
    notices.push({ kind: 'incident', events, told: { severity, until_ms, boot_ms } });
  if (severity !== 'none' && current === 'none') {
    // This also covers the events that a supervisor has not published yet.
    const end_ms = Math.max(now_ms, ...events.map(({ time_ms }) => time_ms));
    notices.push({ kind: 'protected', events, told: { severity: 'none', until_ms: end_ms } });
  }
  return { notices, is_pending };
}

function isIncident(event: HistoryEvent, { current, now_ms }: Evidence): boolean {
  switch (event.kind) {
    case 'cold-boot':
    case 'failover':
      return true;
    case 'unprotected': {
      // A move leaves the guest without a replica for a moment, and a new secondary must first check itself.
      const isExpected = event.after === 'move' || event.role === 'secondary';
      const end_ms = event.end_ms ?? (current === 'none' ? event.time_ms : now_ms);
      return !isExpected || end_ms - event.time_ms >= GRACE_MS;
    }
    case 'move':
    case 'backup':
    case 'restore':
      return false;
  }
}

/** Whether a failover may be under way, or this node may be about to be fenced. */
export function isRecovering({ quorate, nodes, instances }: ClusterStatus): boolean {
  return (
    !quorate || nodes.some(({ unclean }) => unclean) || instances.some((one) => one.pending === 'Promoting')
  );
}
