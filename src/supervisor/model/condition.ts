// The condition of one instance, and its encoding in the protection attribute: `CONDITION[ since TIME][: REASON]`.
import * as v from 'valibot';
import { elide } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { printable } from '../../common/printable.js';
import { coded, optionalCause, type CodedProblem, type Problem } from '../../common/reason-code.js';
import { formatTimestamp } from '../../common/timestamp.js';
import { errorOf } from '../../engine/errors.js';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';
import { deriveProtection, primaryConditions } from './protection.js';

/** `unready` describes a complete replica that cannot be promoted. */
const conditionNames = [...primaryConditions, 'unready'] as const;

export const datedCondition = v.object({
  name: v.picklist(conditionNames),
  reason: v.nullable(v.string()),
  cause: optionalCause,
  /** When protection began or was lost, in Unix milliseconds. Null if that was before the supervisor started. */
  since_ms: v.nullable(v.number()),
});
export type DatedCondition = v.InferOutput<typeof datedCondition>;
export type Condition = Omit<DatedCondition, 'since_ms'>;

export interface ConditionEvidence {
  readonly engine: Pick<
    EngineStatus,
    | 'state'
    | 'crash'
    | 'disks_wait_ms'
    | 'disks_refuse'
    | 'ack_wait_ms'
    | 'data_thread_idle_ms'
    | 'errors'
    | 'avoided_peers'
    | 'journal'
  >;
  /** Why a health check or the guest agent indicates a broken guest. */
  readonly guest_problem?: CodedProblem | undefined;
  /** Why this node could not be promoted although it has a replica. */
  readonly replica_problem?: CodedProblem | undefined;
  readonly is_protection_off?: boolean;
  readonly awaits_move?: boolean;
  /** Without `max_delay`, the engine avoids a peer only for protect=false. */
  readonly lacks_max_delay?: boolean;
}

const TURNED_OFF: Problem = {
  reason: 'protect=false is set, so the guest cannot fail over or be moved',
  cause: { code: 'protection-off' },
};

const MOVE_WAITS: Problem = {
  reason: 'the guest waits for its replica before it moves',
  cause: { code: 'move-waits' },
};

/** Returns undefined if no guest runs here and nothing is wrong with the replica. Pure. */
export function conditionOf(evidence: ConditionEvidence): Condition | undefined {
  const { engine, guest_problem, replica_problem } = evidence;
  const { state, crash } = engine;
  if (state === 'in-sync' && replica_problem !== undefined) return { name: 'unready', ...replica_problem };
  if (!runsGuest(state)) return undefined;
  const off = state === 'solo' && evidence.is_protection_off ? TURNED_OFF : undefined;
  const avoided = evidence.lacks_max_delay ? undefined : avoidance(engine);
  const move = evidence.awaits_move ? MOVE_WAITS : undefined;
  return deriveProtection(state, {
    crashed: crash === null ? undefined : crashReason(crash),
    unhealthy: journalProblem(engine) ?? diskProblem(engine) ?? linkProblem(engine) ?? guest_problem,
    replication: journalWait(engine) ?? move ?? off ?? avoided ?? errorOf(engine, 'replication'),
    sync: move ?? slowSync(engine),
  });
}

/** Any other error predates the sync that is running. */
function slowSync(engine: ConditionEvidence['engine']): Problem | undefined {
  const error = errorOf(engine, 'replication');
  const code = error?.cause?.code;
  return code === 'sync-too-slow' || code === 'resync-limited' ? error : undefined;
}

function crashReason(event: string): string {
  return event === 'watchdog'
    ? 'the guest is paused after a watchdog timeout'
    : 'the guest panicked and is paused';
}

function avoidance(engine: ConditionEvidence['engine']): Problem | undefined {
  const [node] = engine.avoided_peers ?? [];
  const error = errorOf(engine, 'replication');
  if (engine.state !== 'solo' || node === undefined) return undefined;
  const reason = `${node} has delayed the replies beyond max_delay, and gets a replica again when it has recovered`;
  return {
    reason: error ? `${reason}; also, ${error.reason}` : reason,
    cause: { code: 'peer-avoided', node },
  };
}

function journalWait({ journal }: ConditionEvidence['engine']): Problem | undefined {
  const doing = journal?.state === 'waiting' ? 'waits for the fencing of the old primary' : 'is being merged';
  return journal && { reason: `the failover journal ${doing}`, cause: { code: 'failover-journal' } };
}

function journalProblem({ journal, disks_wait_ms }: ConditionEvidence['engine']): Problem | undefined {
  const cause = { code: 'failover-journal' } as const;
  if (journal?.error) return { reason: journal.error, cause };
  if (journal?.state !== 'waiting') return undefined;
  const fencing = 'for the fencing of the old primary';
  if (journal.bytes >= journal.limit_bytes)
    return { reason: `the failover journal is full, and the guest's writes wait ${fencing}`, cause };
  return disks_wait_ms >= limits.disk_errors_ms
    ? { reason: `a disk request of the guest waits ${fencing}`, cause }
    : undefined;
}

function diskProblem(engine: ConditionEvidence['engine']): CodedProblem | undefined {
  if (!engine.disks_refuse)
    return engine.disks_wait_ms >= limits.disk_errors_ms
      ? coded('disk-failing', "the guest's disks do not respond")
      : undefined;
  const { reason = "the guest's disks return I/O errors", cause } = errorOf(engine, 'disks') ?? {};
  return { reason, cause: cause ?? { code: 'disk-failing' } };
}

/** The engine keeps a link that still makes progress, however slowly. */
function linkProblem(engine: ConditionEvidence['engine']): Problem | undefined {
  if (engine.state !== 'protected' || engine.ack_wait_ms < limits.slow_link_ms) return undefined;
  // The ack may have arrived, but a stalled data thread does not read it.
  if (engine.data_thread_idle_ms >= limits.stall_ms)
    return { reason: "QEMU or the engine does not respond, and delays the guest's output by seconds" };
  const reason = "the sync link is too slow, and delays the guest's output by seconds";
  return { reason, cause: { code: 'slow-link' } };
}

/** Dates the conditions. A change between two unprotected conditions keeps the time at which protection was lost. */
export class ConditionHistory {
  #current: DatedCondition | undefined;
  #hasObserved = false;

  get current(): DatedCondition | undefined {
    return this.#current;
  }

  see(condition: Condition | undefined, now_ms: number): void {
    const before = this.#current;
    const continues = before && condition && kindOf(before) === kindOf(condition);
    const began_ms = this.#hasObserved ? now_ms : null;
    this.#current = condition && { ...condition, since_ms: continues ? before.since_ms : began_ms };
    this.#hasObserved = true;
  }
}

function kindOf({ name }: Condition): string {
  return name === 'protected' || name === 'unready' ? name : 'unprotected';
}

/** Makes external text safe and short enough for a node attribute. */
export function attributeText(text: string): string {
  return elide(printable(text), limits.message_characters);
}

export function formatCondition({ name, since_ms, reason }: DatedCondition): string {
  const since = since_ms === null ? '' : ` since ${formatTimestamp(since_ms)}`;
  return `${name}${since}${reason === null ? '' : `: ${attributeText(reason)}`}`;
}

/** Returns undefined for a missing value and for a condition that this version does not know. */
export function parseCondition(value = ''): DatedCondition | undefined {
  const [, word, since, reason = null] = /^(\w+)(?: since (\S+ \S+Z))?(?:: (.*))?$/s.exec(value) ?? [];
  const name = conditionNames.find((one) => one === word);
  const since_ms = Date.parse(since?.replace(' ', 'T') ?? '');
  return name && { name, reason, since_ms: Number.isNaN(since_ms) ? null : since_ms };
}
