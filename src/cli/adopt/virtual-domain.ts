// Reads a VirtualDomain resource, and translates its constraints as docs/migrating.md describes. Pure.
import { descendants, findAll, type Element } from '../../common/xml.js';
import { isNo } from '../../pacemaker/cib.js';
import { parseScore } from '../../pacemaker/resource-settings.js';
import {
  idOf,
  pairsOf,
  parentOf,
  primitives,
  vmResources,
  type Primitive,
} from '../../pacemaker/resources.js';
import type { SavedVirtualDomain } from './saved-definition.js';
import { commandLine } from './step.js';

/**
 * The distance between two node preferences. It is above the promotion scores, so that the guest moves. The scores stay
 * finite, so that a rejoin restarts no instance.
 */
const PREFERENCE = 50_000;

export function virtualDomains(cib: Element): Primitive[] {
  return primitives(cib).filter(({ base }) => base.attributes.get('type') === 'VirtualDomain');
}

export function isUnmanaged({ primitive }: Primitive): boolean {
  return isNo(pairsOf(primitive, 'meta_attributes').get('is-managed'));
}

/** The mount points that Pacemaker mounts on one node at a time. */
export function exclusiveMounts(cib: Element): string[] {
  return primitives(cib)
    .filter(({ base }) => base.attributes.get('type') === 'Filesystem')
    .filter(({ primitive }) => !parentOf(cib, primitive, 'clone', 'master'))
    .flatMap(({ parameters }) => parameters.get('directory')?.replace(/(?<=.)\/+$/, '') ?? []);
}

export function describeVirtualDomain(cib: Element, vm: Primitive): SavedVirtualDomain {
  const { id, primitive, parameters } = vm;
  const refers = (element: Element) =>
    ['rsc', 'with-rsc', 'first', 'then'].some((name) => element.attributes.get(name) === id) ||
    descendants(element, 'resource_ref').some((one) => idOf(one) === id);
  const constraints = descendants(cib, 'constraints')
    .flatMap(({ children }) => children.filter(refers))
    .map((one) => ({ old: describeConstraint(one), replacement: replacementOf(cib, id, one) }));
  const group = parentOf(cib, primitive, 'group');
  if (group && descendants(group, 'primitive').length > 1)
    constraints.push({
      old: `member of the group ${idOf(group)}`,
      replacement: `pcs constraint colocation add ${idOf(group)} with Promoted ${id}-clone`,
    });
  const meta = metaOf(vm);
  const words = [
    'ocf:heartbeat:VirtualDomain',
    ...wordsOf(parameters),
    ...operationsOf(vm).flat(),
    ...(meta.length > 0 ? ['meta', ...meta] : []),
  ];
  const command = commandLine('pcs', 'resource', 'create', id, ...words);
  return { command, arguments: words, constraints };
}

function wordsOf(pairs: ReadonlyMap<string, string>, omitted: readonly string[] = []): string[] {
  return [...pairs].filter(([name]) => !omitted.includes(name)).map(([name, value]) => `${name}=${value}`);
}

/** Adopt itself sets `is-managed`, and `enabled` on the monitors. */
function metaOf({ primitive }: Primitive): string[] {
  return wordsOf(pairsOf(primitive, 'meta_attributes'), ['is-managed', 'target-role']);
}

/** The words of pcs for each operation. */
function operationsOf({ primitive }: Primitive): string[][] {
  return findAll(primitive, 'operations/op').map((op) => [
    ...['op', op.attributes.get('name') ?? ''],
    ...wordsOf(new Map([...op.attributes, ...pairsOf(op)]), ['id', 'name', 'enabled']),
  ]);
}

/** The new resource has Kemari's defaults instead of these settings. */
export function describeDroppedSettings(vm: Primitive): string[] {
  const { id, primitive, parameters } = vm;
  const lost = (what: string, words: readonly string[], remedy: string) =>
    words.length === 0 ? [] : [`${id} loses VirtualDomain's ${what} (${words.join(', ')}): ${remedy}`];
  const stop = findAll(primitive, 'operations/op').find(
    ({ attributes }) => attributes.get('name') === 'stop',
  );
  const timeout = stop?.attributes.get('timeout') ?? 'SECONDS';
  const operations = operationsOf(vm).map((words) =>
    words.filter((word) => !/^(?:op|interval=0s?)$/.test(word)).join(' '),
  );
  return [
    ...lost(
      'parameters',
      wordsOf(parameters, ['config', 'hypervisor']),
      'see "Parameters" in docs/migrating.md',
    ),
    ...lost('meta attributes', metaOf(vm), `set those that you still need on ${id}-clone`),
    ...lost(
      'operations',
      operations,
      `if the guest shuts down slowly, afterwards run ${commandLine('pcs', 'resource', 'update', id, 'op', 'stop', `timeout=${timeout}`)}`,
    ),
  ];
}

function describeConstraint(element: Element): string {
  const pairs = [...element.attributes].map(([name, value]) => `${name}=${value}`);
  const children = element.children.map((child) => `(${describeConstraint(child)})`);
  return [element.name, ...pairs, ...children].join(' ');
}

/** Returns null if the constraint has no safe equivalent. */
function replacementOf(cib: Element, id: string, { name, attributes, children }: Element): string | null {
  const [clone, get] = [`${id}-clone`, (key: string) => attributes.get(key) ?? ''];
  if (children.length > 0 || [...attributes.keys()].some((key) => key.endsWith('rsc-role'))) return null;
  const isClone = (other: string) => descendants(cib, 'clone').some((one) => idOf(one) === other);
  const kemariVm = (other: string) =>
    vmResources(cib).find(({ primitive }) => {
      const parent = parentOf(cib, primitive, 'clone');
      return parent !== undefined && idOf(parent) === other;
    })?.id;
  if (name === 'rsc_order') {
    if (get('first') === id)
      return `pcs constraint order promote ${clone} then start ${get('then')} kind=Optional`;
    const first = kemariVm(get('first'));
    if (first !== undefined) return `pcs resource update ${id} boot_after=${first}`;
    if (get('first-action') === 'promote') return null;
    return `pcs constraint order ${get('first')} then ${clone}${isClone(get('first')) ? '' : ' kind=Optional'}`;
  }
  if (parseScore(get('score')) <= 0) return null;
  if (name === 'rsc_location') {
    const scores = descendants(cib, name)
      .filter((one) => one.attributes.get('rsc') === id)
      .map((one) => parseScore(one.attributes.get('score')));
    const rank = new Set(scores.filter((one) => one > 0 && one <= parseScore(get('score')))).size;
    return `pcs constraint location ${clone} prefers ${get('node')}=${rank * PREFERENCE}`;
  }
  if (name !== 'rsc_colocation') return null;
  const score = get('score') === 'INFINITY' ? '' : ` ${get('score')}`;
  if (get('with-rsc') === id)
    return `pcs constraint colocation add ${get('rsc')} with Promoted ${clone}${score}`;
  return isClone(get('with-rsc'))
    ? `pcs constraint colocation add ${clone} with ${get('with-rsc')}${score}`
    : null;
}
