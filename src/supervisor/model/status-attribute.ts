import { formatTimestamp } from '../../common/timestamp.js';
import { guestStates, isPausedForPeer, type EngineStatus, type GuestState } from '../../engine/messages.js';
import type { ReplicationState } from '../../state/durable-state.js';

/**
 *   starting ──► running ──► stopping
 *      └► failed    └► lost      (both report their reason until `stop`)
 */
export type Phase = 'starting' | 'running' | 'failed' | 'lost' | 'stopping';

/** Whether this host has what the promotion of its replica needs. */
export type Readiness = 'unchecked' | 'ready' | 'unready';

/** Only the plain value counts as protection, in every release. */
export const IN_SYNC: Readonly<Record<Readiness, string>> = {
  unchecked: 'in sync, checking',
  ready: 'in sync',
  unready: 'in sync, disks out of reach',
};

export interface StatusEvidence {
  readonly phase: Phase;
  /** Undefined if the engine is absent or unresponsive. */
  readonly engine: Pick<EngineStatus, 'state' | 'sync_progress' | 'guest_lag_ms' | 'paused_for'> | undefined;
  readonly sync: ReplicationState;
  readonly readiness?: Readiness | undefined;
  /** When the output was suspended, in Unix milliseconds, if known. */
  readonly frozen_since?: number | undefined;
}

/** Sync progress is rounded down to this step, because each change writes to the CIB. */
const PERCENT_STEP = 10;
/** A smaller guest clock lag is not shown. */
const LAG_MIN_MS = 1000;

/** Returns the status attribute for `crm_mon -A`, or null to delete it. Pure. */
export function statusAttributeValue(evidence: StatusEvidence): string | null {
  const { phase, engine, sync, readiness = 'ready', frozen_since } = evidence;
  if (phase === 'lost' || phase === 'failed') return 'lost';
  if (!engine) return null;
  const percent = Math.floor((engine.sync_progress?.percent ?? 0) / PERCENT_STEP) * PERCENT_STEP;
  const lag_ms = engine.guest_lag_ms ?? 0;
  const lag = lag_ms >= LAG_MIN_MS ? `, clocks ${Math.floor(lag_ms / 1000)} s behind` : '';
  switch (engine.state) {
    case 'solo':
    case 'protected':
      return `${engine.state}${lag}`;
    case 'frozen':
      // Omit the lag of a paused guest. It grows every second, and the operator cannot act on it.
      return `frozen${since(frozen_since)}${isPausedForPeer(engine) ? ', paused' : lag}`;
    case 'syncing':
      return `syncing ${percent}%${lag}`;
    case 'receiving':
      return `receiving ${percent}%`;
    case 'in-sync':
      return IN_SYNC[readiness];
    case 'empty':
      return sync === 'outdated' ? 'outdated' : 'empty';
    case 'handed-over':
      return 'handed over';
    case 'parked':
      return 'parked';
    case 'ended':
      return 'powered off';
  }
}

/** The state in a value of the status attribute, or undefined if that node runs no guest. */
export function guestStateOf(status: string): GuestState | undefined {
  const [word] = /^\w+/.exec(status) ?? [];
  return guestStates.find((state) => state === word);
}

/** Whether these values of all nodes show a guest that is intact in a replica, and that has not failed or ended on its primary. */
export function awaitsPromotion(statuses: readonly string[]): boolean {
  if (statuses.includes('handed over')) return true;
  if (statuses.includes('lost') || statuses.includes('powered off')) return false;
  return statuses.some((status) => status.startsWith(IN_SYNC.ready));
}

/** Uses a timestamp, as crm_mon does. An elapsed time would need a CIB write every second. */
function since(moment: number | undefined): string {
  return moment === undefined ? '' : ` since ${formatTimestamp(moment)}`;
}
