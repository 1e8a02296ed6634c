// The pending changes of an instance, as a JSON array in a node attribute. See `pending-changes.ts`.
import * as v from 'valibot';

/** Returns null to delete the attribute. */
export function formatPending(changes: readonly string[]): string | null {
  return changes.length === 0 ? null : JSON.stringify(changes);
}

/** Reads a missing or malformed value as no change. */
export function parsePending(value: string | undefined): readonly string[] {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), v.array(v.string())), value);
  return parsed.success ? parsed.output : [];
}
