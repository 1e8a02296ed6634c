import { escapeAttribute } from '../common/xml.js';

export function moveConstraintId(resource: string): string {
  return `kemari-move-${resource}`;
}

/** A location constraint that promotes the clone on `node` until a time in Unix milliseconds. Pure. */
export function formatMoveConstraint(
  resource: string,
  clone: string,
  node: string,
  until_ms: number,
): string {
  const id = moveConstraintId(resource);
  const end = new Date(until_ms).toISOString().replace('T', ' ').replace(/\.\d+/, '');
  return `<rsc_location id="${id}" rsc="${escapeAttribute(clone)}">
  <rule id="${id}-rule" role="Promoted" score="INFINITY" boolean-op="and">
    <expression id="${id}-node" attribute="#uname" operation="eq" value="${escapeAttribute(node)}"/>
    <date_expression id="${id}-lifetime" operation="lt" end="${end}"/>
  </rule>
</rsc_location>`;
}
