import { attributeName } from '../common/node-attributes.js';
import { descendants, escapeAttribute, type Element } from '../common/xml.js';

/**
 * The fencing constraint: a location constraint that bans promotion on every node with an older generation, except the
 * owner.
 */
export interface FencingConstraint {
  readonly owner: string;
  /** The generation that the owner has started or is about to start. */
  readonly generation: number;
  /** Identifies the owner's engine process. */
  readonly engine_id: string;
}

export const CONSTRAINT_REMEDY = 'see "Bad fencing constraint" in docs/troubleshooting.md';

/** Takes the place of `engine_id` while `kemari restore` writes the disks. */
export const RESTORE_IN_PROGRESS = '00000000-0000-0000-0000-000000000000';

/** Whether the owner has begun a restore and not completed it. Shared disks are then unusable on every node. */
export function isRestoring({ engine_id }: FencingConstraint): boolean {
  return engine_id === RESTORE_IN_PROGRESS;
}

export function constraintId(resource: string): string {
  return `kemari-claim-${resource}`;
}

function ruleId(resource: string, { generation, engine_id }: FencingConstraint): string {
  return `${constraintId(resource)}-${generation}-${engine_id}`;
}

/** Formats the constraint as XML. `target` is the id of the clone. */
export function formatConstraint(resource: string, target: string, constraint: FencingConstraint): string {
  const rule = ruleId(resource, constraint);
  const attribute = attributeName('generation', resource);
  // Node names may contain XML metacharacters.
  return `<rsc_location id="${constraintId(resource)}" rsc="${escapeAttribute(target)}">
  <rule id="${rule}" role="Promoted" score="-INFINITY" boolean-op="and">
    <expression id="${rule}-owner" attribute="#uname" operation="ne" value="${escapeAttribute(constraint.owner)}"/>
    <rule id="${rule}-older" boolean-op="or" score="0">
      <expression id="${rule}-unknown" attribute="${attribute}" operation="not_defined"/>
      <expression id="${rule}-less" attribute="${attribute}" operation="lt" type="number" value="${constraint.generation}"/>
    </rule>
  </rule>
</rsc_location>`;
}

/** An XPath that matches this constraint, but not a newer one with the same id. */
export function constraintPath(resource: string, constraint: FencingConstraint): string {
  return `//rsc_location[@id='${constraintId(resource)}' and rule/@id='${ruleId(resource, constraint)}']`;
}

/** @returns undefined if the constraint does not exist, or null if it has an unknown format */
export function parseConstraint(
  resource: string,
  constraints: Element,
): FencingConstraint | null | undefined {
  const id = constraintId(resource);
  const found = descendants(constraints, 'rsc_location').find((one) => one.attributes.get('id') === id);
  if (!found) return undefined;
  const [rule] = found.children;
  const [, generation, engine_id] =
    /-(\d{1,15})-([0-9a-f-]{36})$/.exec(rule?.attributes.get('id') ?? '') ?? [];
  const owner = rule?.children.find((one) => one.attributes.get('attribute') === '#uname');
  const name = owner?.attributes.get('value');
  if (generation === undefined || engine_id === undefined || name === undefined) return null;
  return { owner: name, generation: Number(generation), engine_id };
}

export function sameConstraint(one: FencingConstraint, other: FencingConstraint): boolean {
  return (
    one.owner === other.owner && one.generation === other.generation && one.engine_id === other.engine_id
  );
}
