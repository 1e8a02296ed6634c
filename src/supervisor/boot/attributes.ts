// The private node attributes that concern the boot of a guest. Each holds JSON.
import * as v from 'valibot';
import { attributeName, type AttributeKey } from '../../common/node-attributes.js';
import { candidate, type Candidate } from '../../config/candidate.js';
import { deletePrivateAttribute, queryAttributes, setPrivateAttribute } from '../../pacemaker/tools.js';
import { forcedBoot, type ForcedBoot } from '../../state/forced-boot.js';
import { driveReport, type DriveReport } from '../../state/media-attribute.js';
import { syncPoints, type SyncPoints } from '../../state/sync-points.js';

const advice = v.object({ reason: v.string(), next_step: v.string() });
/** Why the guest does not boot or gets no replica, and what the operator must do. */
export type Advice = v.InferOutput<typeof advice>;

export class JsonAttribute<Value> {
  readonly #key: AttributeKey;
  readonly #schema: v.GenericSchema<unknown, Value>;

  constructor(key: AttributeKey, schema: v.GenericSchema<unknown, Value>) {
    this.#key = key;
    this.#schema = schema;
  }

  /** The valid values, by node. Empty if the query fails. */
  async query(resource: string): Promise<ReadonlyMap<string, Value>> {
    return this.parse(await queryAttributes(attributeName(this.#key, resource)));
  }

  parse(values: ReadonlyMap<string, string>): ReadonlyMap<string, Value> {
    const found = new Map<string, Value>();
    for (const [node, text] of values) {
      const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), this.#schema), text);
      if (parsed.success) found.set(node, parsed.output);
    }
    return found;
  }

  /** Undefined deletes the attribute. @throws AgentError if the update fails */
  async publish(resource: string, node: string, value: Value | undefined): Promise<void> {
    if (value === undefined) await deletePrivateAttribute(attributeName(this.#key, resource), node);
    else await setPrivateAttribute(attributeName(this.#key, resource), node, JSON.stringify(value));
  }
}

/** It remains after the first boot, so that a node that starts later can recognize an identical copy. */
export const candidateAttribute = new JsonAttribute<Candidate>('candidate', candidate);
export const forcedBootAttribute = new JsonAttribute<ForcedBoot>('forced_boot', forcedBoot);
export const syncPointsAttribute = new JsonAttribute<SyncPoints>('sync_points', syncPoints);
export const mediaAttribute = new JsonAttribute<readonly DriveReport[]>('media', v.array(driveReport));
/** See `state/pending-changes.ts`. */
export const pendingAttribute = new JsonAttribute<readonly string[]>('pending', v.array(v.string()));
export const adviceAttribute = new JsonAttribute<Advice>('advice', advice);
