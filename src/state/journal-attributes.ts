// What a node publishes about its failover journal. Both attributes hold JSON.
import * as v from 'valibot';

/** Exists until the journal is merged or discarded. */
export const journalReport = v.object({
  /** The node may be writing the journal to the shared disks. */
  is_merging: v.boolean(),
  reason: v.string(),
  next_step: v.string(),
});
export type JournalReport = v.InferOutput<typeof journalReport>;

/**
 * The old primary of a guest that runs on a journal. Pacemaker drops the attribute when its node leaves the cluster. It
 * therefore proves that the node has been a member since it last had the guest.
 */
export const oldPrimary = v.object({
  node: v.string(),
  generation: v.number(),
  /** The last contact, in Unix milliseconds. */
  heard_ms: v.number(),
});
export type OldPrimary = v.InferOutput<typeof oldPrimary>;

/** @param progress undefined until the engine has loaded the journal */
export function mergeReport(
  node: string,
  progress?: { readonly pending_batches: number; readonly error: string | null },
): JournalReport {
  if (progress?.error) return { ...failureReport(node, progress.error), is_merging: true };
  const reason = progress
    ? `the merge is running (batches left: ${progress.pending_batches + 1})`
    : 'the merge is starting';
  return { is_merging: true, reason, next_step: `keep ${node} running, and wait for the merge` };
}

export function failureReport(node: string, reason: string): JournalReport {
  return { is_merging: false, reason, next_step: `repair this on ${node}, which retries automatically` };
}

/** For a journal that no process has judged yet. */
export function unjudgedReport(node: string, resource: string): JournalReport {
  return {
    is_merging: false,
    reason: 'the merge has not begun',
    next_step: `if this lasts, start the cluster on ${node}, or run: pcs resource refresh ${resource}`,
  };
}
