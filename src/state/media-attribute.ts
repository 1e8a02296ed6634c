// What an instance publishes about its CD-ROM drives, as a JSON array in a node attribute.
import * as v from 'valibot';

export const driveReport = v.object({
  /** The target name. */
  name: v.string(),
  /** The image in the drive of this node's QEMU. */
  medium: v.nullable(v.string()),
  /** `kemari media` has chosen the contents of the drive, so all nodes use the same path. */
  is_changed: v.boolean(),
  /** The image that belongs in the drive, if this node cannot read it. */
  missing: v.optional(v.string()),
});
export type DriveReport = v.InferOutput<typeof driveReport>;
