// The private node attribute in which an instance reports on its witness. Its peer reads `arming`, and status reads the rest.
import * as v from 'valibot';

const witnessStatus = v.object({
  /** Either node can continue with the witness's grant. */
  armed: v.boolean(),
  /** The witness in use. */
  host: v.nullable(v.string()),
  /** Why the pair is not armed, and what to do. */
  reason: v.nullable(v.string()),
  /** Why a promotion must wait for the fencing even while the pair is armed. */
  failover_waits: v.nullable(v.string()),
});
export type WitnessStatus = v.InferOutput<typeof witnessStatus>;

/** A node's progress with one ticket. See `fencing/arming.ts`. */
export const armingState = v.object({
  ticket: v.string(),
  generation: v.number(),
  stage: v.picklist(['offered', 'bound', 'armed', 'retired', 'released']),
  /** The name of the voter whose witness has issued the ticket. */
  host: v.string(),
  /** The other node of the pair, and its engine when this node took the ticket. */
  peer: v.string(),
  peer_engine_id: v.nullable(v.string()),
});
export type ArmingState = v.InferOutput<typeof armingState>;

const witnessReport = v.object({ ...witnessStatus.entries, arming: v.optional(armingState) });
export type WitnessReport = v.InferOutput<typeof witnessReport>;

/** @returns undefined if the attribute is missing or malformed */
export function parseWitnessReport(text: string | undefined): WitnessReport | undefined {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), witnessReport), text);
  return parsed.success ? parsed.output : undefined;
}
