// Keeps what a recipient has been told about a VM in the private node attribute `kemari.alert-KEY.RESOURCE`.
//
// Pacemaker drops the attributes of a node that leaves, so every online node has a copy.
import * as v from 'valibot';
import { requireAttributes, setPrivateAttribute } from '../pacemaker/tools.js';
import { SEVERITIES, type Told } from './decide.js';

const copy = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({
    serial: v.number(),
    severity: v.picklist(SEVERITIES),
    until_ms: v.number(),
    boot_ms: v.optional(v.number()),
  }),
);

export interface ToldRecord extends Told {
  /** The number of messages so far. The copy with the greatest one is valid. */
  readonly serial: number;
}

export interface Copies {
  readonly newest: ToldRecord | undefined;
  /** Whether each online node has the newest copy. */
  readonly is_complete: boolean;
}

/** Ignores damaged values. Pure. */
export function newestCopy(values: ReadonlyMap<string, string>, online: readonly string[]): Copies {
  const copies = [...values].flatMap(([node, value]) => {
    const parsed = v.safeParse(copy, value);
    return parsed.success ? { node, record: parsed.output } : [];
  });
  const newest = copies.map(({ record }) => record).sort((one, other) => other.serial - one.serial)[0];
  const holders = copies.filter(({ record }) => record.serial === newest?.serial).map(({ node }) => node);
  return { newest, is_complete: online.every((node) => holders.includes(node)) };
}

export class ToldAttribute {
  readonly #name: string;
  readonly #online: readonly string[];

  constructor(recipientKey: string, resource: string, online: readonly string[]) {
    this.#name = `kemari.alert-${recipientKey}.${resource}`;
    this.#online = online;
  }

  /** @throws AgentError if the cluster does not answer */
  async read(): Promise<Copies> {
    return newestCopy(await requireAttributes(this.#name), this.#online);
  }

  /** Needs the recipient's cluster lock. @throws AgentError if the cluster does not answer */
  async write(record: ToldRecord): Promise<void> {
    for (const node of this.#online) await setPrivateAttribute(this.#name, node, JSON.stringify(record));
  }
}
