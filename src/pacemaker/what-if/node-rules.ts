// Reads the node attributes on which location constraints and node health depend. Pure.
import { descendants, type Element } from '../../common/xml.js';
import { isNo } from '../cib.js';
import { locationsOf } from '../constraints.js';
import { constraintId } from '../fencing-constraint.js';
import { parseScore } from '../resource-settings.js';
import { idOf } from '../resources.js';
import { entriesOf, pairsNamed, propertyOf, type CibCopy } from './cib-copy.js';

/** The supervisor removes the fencing constraint itself, and that constraint never excludes its owner. */
export function isOperatorsConstraint(location: Element): boolean {
  return !idOf(location).startsWith(constraintId(''));
}

export function operatorsLocations({ configuration }: CibCopy, resource: Element): Element[] {
  return locationsOf(configuration, resource).filter(isOperatorsConstraint);
}

export function canLowerScore(location: Element): boolean {
  return [location, ...location.children].some(
    ({ attributes }) => attributes.has('score-attribute') || parseScore(attributes.get('score')) < 0,
  );
}

/** Whether a resource runs only where a constraint allows it. */
export function isOptIn(cib: Element): boolean {
  return isNo(propertyOf(cib, 'symmetric-cluster'));
}

export function isHealthAttribute(name: string): boolean {
  return name.startsWith('#health');
}

/** Undefined unless Pacemaker turns the health attributes into scores. */
export function healthStrategy(cib: Element): string | undefined {
  const strategy = propertyOf(cib, 'node-health-strategy');
  return strategy === 'none' ? undefined : strategy;
}

/** The commands that exempt these resources from the node health strategy. */
export function allowUnhealthyNodes(resources: readonly Element[]): string {
  return resources.map((one) => `pcs resource meta ${idOf(one)} allow-unhealthy-nodes=true`).join('; ');
}

/** The attributes that the rules of a constraint read, except those that identify the node, such as `#uname`. */
export function attributesIn(location: Element): string[] {
  const names = [
    ...descendants(location, 'expression').map(({ attributes }) => attributes.get('attribute')),
    ...descendants(location, 'rule').map(({ attributes }) => attributes.get('score-attribute')),
  ];
  return [...new Set(names)]
    .filter((name) => name !== undefined)
    .filter((name) => !name.startsWith('#') || isHealthAttribute(name));
}

/**
 * Whether a program may change the attribute. One that exists only as a permanent attribute is the administrator's.
 * One that no node has may be set at a fault.
 */
export function isChanging({ configuration, status }: CibCopy, name: string): boolean {
  const has = (element: Element): boolean => pairsNamed(element, (one) => one === name).length > 0;
  const permanent = descendants(configuration, 'node').flatMap((node) =>
    descendants(node, 'instance_attributes'),
  );
  return !permanent.some(has) || has(status);
}

/** For example `pingd is 0`. */
export function describeAttribute(copy: CibCopy, name: string, node: string): string {
  const [pair] = entriesOf(copy, node).flatMap((entry) => pairsNamed(entry, (one) => one === name));
  return `${name} is ${pair?.attributes.get('value') ?? 'not set'}`;
}
