import { descendants, type Element } from '../common/xml.js';

/** An entry of the fencing history. */
export interface FencingRecord {
  readonly status: 'success' | 'failed' | 'pending';
  /** `reboot`, `off` or `on`. */
  readonly action: string;
  /** The completion time in Pacemaker's format. Undefined if pending or unknown. */
  readonly completed: string | undefined;
  /** The device's failure message. */
  readonly reason: string | undefined;
  /** For a pending operation, the previous attempt. */
  readonly before?: FencingRecord;
}

const STATUSES = ['success', 'failed', 'pending'] as const;

/** In Unix milliseconds, or 0 if unknown. Pacemaker prints local time with its offset, so the text does not sort by time. */
function completionMs(completed: string | undefined): number {
  return Date.parse(completed ?? '') || 0;
}

/** The last fencing of each node, from what `stonith_admin --history --output-as=xml` prints. Pure. */
export function lastFencings(history: Element): ReadonlyMap<string, FencingRecord> {
  const [last, pending] = [new Map<string, FencingRecord>(), new Map<string, FencingRecord>()];
  for (const { attributes } of descendants(history, 'fence_event')) {
    const target = attributes.get('target');
    const status = STATUSES.find((one) => one === attributes.get('status'));
    if (target === undefined || !status) continue;
    const record = {
      status,
      action: attributes.get('action') ?? 'fencing',
      completed: attributes.get('completed'),
      reason: attributes.get('exit-reason'),
    };
    const known = last.get(target);
    if (status === 'pending') pending.set(target, record);
    else if (!known || completionMs(record.completed) > completionMs(known.completed))
      last.set(target, record);
  }
  for (const [target, record] of pending) {
    const before = last.get(target);
    last.set(target, before ? { ...record, before } : record);
  }
  return last;
}

/**
 * The last successful or manually confirmed fencing of each node, in Unix milliseconds (0 if unknown). Pure.
 * @param until_ms later records are ignored
 */
export function fencedNodes(history: Element, until_ms = Infinity): ReadonlyMap<string, number> {
  const fenced = new Map<string, number>();
  for (const { attributes } of descendants(history, 'fence_event')) {
    const target = attributes.get('target');
    const isDone = attributes.get('status') === 'success' && attributes.get('action') !== 'on';
    if (target === undefined || !isDone) continue;
    const at_ms = completionMs(attributes.get('completed'));
    if (at_ms > until_ms) continue;
    fenced.set(target, Math.max(fenced.get(target) ?? 0, at_ms));
  }
  return fenced;
}
