// The hazards that an instance has found on its host or on its sync link, as a JSON array in a node attribute.
import * as v from 'valibot';
import { optionalCause } from '../common/reason-code.js';

const hostHazard = v.object({
  reason: v.string(),
  cause: optionalCause,
  /** The mean delay of the delayed replies. Present if the hazard is such a delay. */
  delay_ms: v.optional(v.number()),
});
export type HostHazard = v.InferOutput<typeof hostHazard>;

/** Returns null to delete the attribute. */
export function formatHazards(hazards: readonly HostHazard[]): string | null {
  return hazards.length === 0 ? null : JSON.stringify(hazards);
}

/** Reads a missing or malformed value as no hazard. */
export function parseHazards(value: string | undefined): readonly HostHazard[] {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), v.array(hostHazard)), value);
  return parsed.success ? parsed.output : [];
}
