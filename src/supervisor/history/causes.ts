// Why a guest has changed its node, has booted or has lost its protection. Pure.
import type { HistoryEvent } from '../../history/events.js';
import type { NodeStatus } from '../../pacemaker/cluster-status.js';
import type { NodeState } from '../../state/attribute.js';
import { parseCondition } from '../model/condition.js';

/** An older failure does not explain an event. */
const FAILURE_AGE_MS = 600_000;

/** What the cluster knows about the node that the guest or its replica has left. */
export interface NodeEvidence {
  readonly node: string;
  readonly status: NodeStatus | undefined;
  /** The values of its attributes. */
  readonly last_failure: string | undefined;
  readonly guest_end: string | undefined;
  readonly host_warning: string | undefined;
  readonly protection: string | undefined;
}

/**
 * @param earlier the known events of the VM
 * @returns undefined if the evidence adds nothing to the event's own cause
 */
export function causeOn(
  evidence: NodeEvidence,
  event: HistoryEvent,
  earlier: readonly HistoryEvent[],
): string | undefined {
  const { node, status, host_warning } = evidence;
  const failure = recentText(evidence.last_failure, event, earlier);
  if (failure !== undefined) return `the instance on ${node} failed: ${failure}`;
  if (event.kind === 'cold-boot') return recentText(evidence.guest_end, event, earlier);
  // A node whose guest has failed did not leave in order, whatever its state is now.
  if (event.kind === 'failover') return undefined;
  if (status?.shutdown) return `Pacemaker was stopping on ${node}`;
  if (status && (!status.online || status.unclean || status.pending)) return `${node} left the cluster`;
  if (status?.standby) return `${node} was in standby`;
  if (event.kind !== 'move') return undefined;
  const trouble = host_warning ?? parseCondition(evidence.protection)?.reason;
  return typeof trouble === 'string' ? `${node} had a problem: ${trouble}` : undefined;
}

/** Reads `TIME: TEXT`. The attribute outlasts its instance, and a value from before the last start or sync has had its effect. */
function recentText(
  value: string | undefined,
  event: HistoryEvent,
  earlier: readonly HistoryEvent[],
): string | undefined {
  const [, day, time, message] = /^(\S+) (\S+Z): (.*)$/s.exec(value ?? '') ?? [];
  const recoveries = earlier.flatMap((one) => {
    if (one.kind === 'unprotected')
      return one.role === 'primary' && event.kind !== 'cold-boot' ? (one.end_ms ?? []) : [];
    return one.kind === 'backup' ? [] : one.time_ms;
  });
  const since_ms = Math.max(event.time_ms - FAILURE_AGE_MS, ...recoveries.filter((ms) => ms < event.time_ms));
  // The attribute has whole seconds.
  return Date.parse(`${day ?? ''}T${time ?? ''}`) + 1000 > since_ms ? message : undefined;
}

type Stored = Pick<NodeState, 'generation' | 'owner' | 'sync'>;

/**
 * @param states the persistent states of all nodes, from before the boot
 * @returns `suspect` is the node on which the guest has ended
 */
export function coldBootCause(
  states: readonly Stored[],
  isForced: boolean,
): {
  readonly cause: string;
  readonly suspect: string | null;
} {
  const generation = Math.max(...states.map((state) => state.generation));
  const newest = states.filter((state) => state.generation === generation);
  if (generation === 0) return { cause: 'first start', suspect: null };
  if (isForced) return { cause: "an administrator chose this node's disks", suspect: null };
  const suspect = newest.find(({ owner }) => owner !== null)?.owner ?? null;
  if (newest.some(({ sync }) => sync === 'clean')) return { cause: 'start after a stop', suspect };
  const where = suspect === null ? '' : ` on ${suspect}`;
  return { cause: `it ended${where} without a shutdown, and no replica took over`, suspect };
}
