// The part of the CIB that `viewCluster` reads for one resource. Its size does not depend on the other resources.
//
// One XPath query selects it, so all of it comes from one version of the CIB. The query needs `--no-children`, because
// the attributes of <cib> and <node_state> are otherwise available only with everything below them. The answer is then a
// flat list in document order, which is nested again here.
import { AgentError } from '../common/error.js';
import type { Element } from '../common/xml.js';
import { constraintId } from './fencing-constraint.js';

/**
 * The selected elements by level. Each becomes a child of the last element of a higher level. That is enough to tell
 * nodes, constraints and sections apart. It may put a clone's own settings below its primitive.
 */
const LEVELS: readonly (readonly string[])[] = [
  ['cib'],
  [
    'crm_config',
    'nodes',
    'resources',
    'constraints',
    'fencing-topology',
    'rsc_defaults',
    'op_defaults',
    'status',
  ],
  ['node', 'clone', 'master', 'rsc_location', 'fencing-level', 'node_state'],
  ['primitive', 'rule', 'transient_attributes', 'lrm'],
  ['expression', 'lrm_resource'],
  ['nvpair', 'op', 'lrm_rsc_op'],
];

/** The options of cibadmin that select the excerpt. `resource` must be a valid resource name. */
export function excerptOptions(resource: string): string[] {
  const configuration = '/cib/configuration';
  const resources = `${configuration}/resources`;
  const primitives = `(${resources} | ${resources}/* | ${resources}/*/group)/primitive`;
  const primitive = `${primitives}[@id='${resource}']`;
  const clone = `${primitive}/ancestor::*[self::clone or self::master]`;
  const settings = `${configuration}/*[self::crm_config or self::rsc_defaults or self::op_defaults]`;
  const constraint = `${configuration}/constraints/rsc_location[@id='${constraintId(resource)}']`;
  const node = `${configuration}/nodes/node`;
  const state = '/cib/status/node_state';
  const history = `${state}/lrm/lrm_resources/lrm_resource[@id='${resource}' or starts-with(@id,'${resource}:')]`;
  const paths = [
    `${history}/descendant-or-self::*[self::lrm_resource or self::lrm_rsc_op]`,
    `(${node} | ${state}/transient_attributes)/*/nvpair[@name='maintenance']`,
    `${state}/*[self::transient_attributes or self::lrm]`,
    state,
    '/cib/status',
    `${configuration}/fencing-topology/descendant-or-self::*[self::fencing-topology or self::fencing-level]`,
    `${constraint}/*[1][self::rule]/expression[@attribute='#uname']`,
    `${constraint}/*[1][self::rule]`,
    constraint,
    `(${settings} | ${clone} | ${primitive})/descendant::*[self::nvpair or self::op]`,
    `${primitives}[@class='stonith' or @id='${resource}']`,
    clone,
    node,
    settings,
    `${configuration}/*[self::nodes or self::resources or self::constraints]`,
    // The root comes last, so it is first in the answer only if the answer is in document order.
    '/cib',
  ];
  return ['--no-children', '--xpath', paths.join(' | ')];
}

/** Nests the answer to the query. Pure. @throws AgentError protocol: it is not a list in document order */
export function nestExcerpt(answer: Element): Element {
  const open: { readonly level: number; readonly element: Element & { children: Element[] } }[] = [];
  for (const flat of answer.children) {
    const level = LEVELS.findIndex((names) => names.includes(flat.name));
    if (level < 0 || (level === 0) !== (open.length === 0)) throw unexpected();
    while ((open.at(-1)?.level ?? -1) >= level) open.pop();
    const element = { ...flat, children: [] };
    open.at(-1)?.element.children.push(element);
    open.push({ level, element });
  }
  if (open[0] === undefined) throw unexpected();
  return open[0].element;
}

function unexpected(): AgentError {
  return new AgentError(
    'protocol',
    'cibadmin answered an XPath query in an unknown format: report this with the Pacemaker version',
  );
}
