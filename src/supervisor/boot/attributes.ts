// The private node attributes for a first start and a forced boot. Each holds JSON.
import * as v from 'valibot';
import { candidate, type Candidate } from '../../config/candidate.js';
import { deletePrivateAttribute, queryAttributes, setPrivateAttribute } from '../../pacemaker/tools.js';
import { forcedBoot, type ForcedBoot } from '../../state/forced-boot.js';

const advice = v.object({ reason: v.string(), next_step: v.string() });
/** Why the guest does not boot or gets no replica, and what the operator must do. */
export type Advice = v.InferOutput<typeof advice>;

export class JsonAttribute<Value> {
  readonly #prefix: string;
  readonly #schema: v.GenericSchema<unknown, Value>;

  constructor(prefix: string, schema: v.GenericSchema<unknown, Value>) {
    this.#prefix = prefix;
    this.#schema = schema;
  }

  name(resource: string): string {
    return `${this.#prefix}-${resource}`;
  }

  /** The valid values, by node. Empty if the query fails. */
  async query(resource: string): Promise<ReadonlyMap<string, Value>> {
    const found = new Map<string, Value>();
    for (const [node, text] of await queryAttributes(this.name(resource))) {
      const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), this.#schema), text);
      if (parsed.success) found.set(node, parsed.output);
    }
    return found;
  }

  /** Undefined deletes the attribute. @throws AgentError if the update fails */
  async publish(resource: string, node: string, value: Value | undefined): Promise<void> {
    if (value === undefined) await deletePrivateAttribute(this.name(resource), node);
    else await setPrivateAttribute(this.name(resource), node, JSON.stringify(value));
  }
}

/** It remains after the first boot, so that a node that starts later can recognize an identical copy. */
export const candidateAttribute = new JsonAttribute<Candidate>('kemari-candidate', candidate);
export const forcedBootAttribute = new JsonAttribute<ForcedBoot>('kemari-forced', forcedBoot);
export const adviceAttribute = new JsonAttribute<Advice>('kemari-advice', advice);
