// Adds the settings that a VM needs in production and that agent metadata cannot express.
//
// None of them is part of an operation digest, so adding them restarts nothing. A value that the operator has set, on
// the resource or in the defaults, is never changed. The agent removes its own value if a default appears later.
//
// A stop action keeps the guest only for a restart on the same node. Scores must therefore keep an instance in place.
// Infinite stickiness ties with any preference, and does not affect the promotion. The operator can lower the stickiness, and a
// push can delete it. The only copy of a guest therefore also publishes an infinite promotion score. A protected primary never
// does, because that score would block a move.
import { descendants, elementXml, type Element } from '../common/xml.js';
import { isYes } from './cib.js';
import { isPrimaryMonitor, readResourceSettings, type ResourceSettings } from './resource-settings.js';
import { idOf } from './resources.js';
import { modifyCib, tool } from './tools.js';

const STICKINESS = 'resource-stickiness';

/** An empty set with this name in its id marks an operation whose on-fail the agent has added. */
const ON_FAIL = 'on-fail';

const CLONE_SETTINGS = {
  // Otherwise, a start of a storage clone on any node restarts all instances that are ordered after it.
  interleave: 'true',
  // Otherwise, Pacemaker before 2.1.7 moves a running instance to a preferred node that has no instance yet.
  // Stickiness does not affect the choice of the promoted instance, so moves and preferences keep working.
  [STICKINESS]: 'INFINITY',
  // priority-fencing-delay counts only resources that have a priority.
  priority: '1',
} as const;

export interface CibUpdate {
  readonly xpath: string;
  readonly xml: string;
}

function pairId(parent: string, name: string): string {
  return `${parent}-kemari-${name}`;
}

/** With spare nodes, the node that has the newest disks must be able to take an instance from another node. */
function missingPairs(vm: ResourceSettings): [name: string, value: string][] {
  return Object.entries(CLONE_SETTINGS).filter(
    ([name]) => vm.meta(name) === undefined && !(name === STICKINESS && vm.has_spare_nodes),
  );
}

/** Builds an update for `cibadmin --modify`. It matches only while all of its settings are still missing. Pure. */
export function settingsUpdate(vm: ResourceSettings): CibUpdate | undefined {
  const [clone, ...members] = vm.path;
  const list = members.at(-1)?.children.find(({ name }) => name === 'operations');
  if (!clone || (clone.name !== 'master' && !isYes(vm.cloneMeta('promotable')))) return undefined;
  const pairs = missingPairs(vm);
  const operations = vm.operations.filter(
    (op) =>
      (op.name === 'promote' || isPrimaryMonitor(op)) &&
      op.on_fail === undefined &&
      list?.children.some((one) => idOf(one) === op.id),
  );
  if (pairs.length + operations.length === 0) return undefined;
  // CIB ids are XML names, so they need no escaping.
  const wrap = (content: string, one: Element) =>
    `<${one.name}${idOf(one) === '' ? '' : ` id="${idOf(one)}"`}>${content}</${one.name}>`;
  const onFail = operations
    .map(({ id }) => `<op id="${id}" on-fail="demote"><meta_attributes id="${pairId(id, ON_FAIL)}"/></op>`)
    .join('');
  const conditions = [
    ...pairs.map(([name]) => `[not(.//meta_attributes/nvpair[@name='${name}'])]`),
    ...operations.map(({ id }) => `[.//op[@id='${id}' and not(@on-fail)]]`),
  ];
  const content =
    (list && onFail ? [...members, list].reduceRight(wrap, onFail) : '') + metaAttributesXml(clone, pairs);
  return { xpath: `//${clone.name}[@id='${idOf(clone)}']${conditions.join('')}`, xml: wrap(content, clone) };
}

function metaAttributesXml(clone: Element, pairs: readonly (readonly [string, string])[]): string {
  if (pairs.length === 0) return '';
  // `pcs resource meta` edits only the first set, so use an existing one if it applies unconditionally.
  const set = clone.children.find(
    (one) => one.name === 'meta_attributes' && idOf(one) !== '' && descendants(one, 'rule').length === 0,
  );
  const content = pairs.map(
    ([name, value]) => `<nvpair id="${pairId(idOf(clone), name)}" name="${name}" value="${value}"/>`,
  );
  return `<meta_attributes id="${set ? idOf(set) : pairId(idOf(clone), 'meta')}">${content.join('')}</meta_attributes>`;
}

/** The clone's pairs that the agent has added, unless the operator has changed their values. */
function addedPairs({ path: [clone] }: ResourceSettings): { id: string; name: string; value: string }[] {
  if (!clone) return [];
  return Object.entries(CLONE_SETTINGS)
    .map(([name, value]) => ({ id: pairId(idOf(clone), name), name, value }))
    .filter(({ id, value }) =>
      descendants(clone, 'nvpair').some(
        (pair) => idOf(pair) === id && pair.attributes.get('value') === value,
      ),
    );
}

function operationsWithAddedOnFail({ path }: ResourceSettings): Element[] {
  return path
    .slice(-1)
    .flatMap((primitive) => descendants(primitive, 'op'))
    .filter((op) => op.attributes.get(ON_FAIL) === 'demote')
    .filter((op) => op.children.some((one) => idOf(one) === pairId(idOf(op), ON_FAIL)));
}

/** The names of the production settings that the agent has added. A push of the operator's declaration deletes them. Pure. */
export function addedSettings(vm: ResourceSettings): string[] {
  const names = addedPairs(vm).map(({ name }) => name);
  return operationsWithAddedOnFail(vm).length > 0 ? [...names, ON_FAIL] : names;
}

/** The XPaths of the added pairs that would hide a default, or a stickiness that no longer suits the clone. */
function obsoletePairs(vm: ResourceSettings): string[] {
  return addedPairs(vm)
    .filter(
      ({ name }) => vm.resourceDefault(name) !== undefined || (name === STICKINESS && vm.has_spare_nodes),
    )
    .map(({ id, value }) => `//nvpair[@id='${id}' and @value='${value}']`);
}

/** Updates for `cibadmin --replace` that remove an added on-fail where it would hide a default. */
function obsoleteOnFail(vm: ResourceSettings): CibUpdate[] {
  return operationsWithAddedOnFail(vm).flatMap((op) => {
    const marker = pairId(idOf(op), ON_FAIL);
    const children = op.children.filter((one) => idOf(one) !== marker);
    if (vm.operationDefault(op.attributes.get('name') ?? '', ON_FAIL) === undefined) return [];
    const attributes = new Map([...op.attributes].filter(([name]) => name !== ON_FAIL));
    return {
      xpath: `//op[@on-fail='demote'][meta_attributes[@id='${marker}']]`,
      xml: elementXml({ name: op.name, attributes, children }),
    };
  });
}

/** A schema before pacemaker-3.4 rejects on-fail=demote, and with it the whole update. The clone settings still fit. */
async function addSettings(vm: ResourceSettings, update: CibUpdate): Promise<void> {
  try {
    await modifyCib(update);
  } catch (error) {
    const cloneOnly = settingsUpdate({ ...vm, operations: [] });
    if (cloneOnly && cloneOnly.xml !== update.xml) await modifyCib(cloneOnly);
    throw error;
  }
}

/**
 * @param cib the CIB or its configuration section
 * @returns whether the CIB was changed
 * @throws AgentError if the update fails, also if another node has just made it
 */
export async function completeSettings(cib: Element, resource: string): Promise<boolean> {
  const vm = readResourceSettings(cib, resource);
  if (!vm) return false;
  const [update, pairs, operations] = [settingsUpdate(vm), obsoletePairs(vm), obsoleteOnFail(vm)];
  for (const xpath of pairs) await tool('cibadmin', ['--delete', '--xpath', xpath]);
  for (const { xpath, xml } of operations)
    await tool('cibadmin', ['--replace', '--xpath', xpath, '--xml-text', xml]);
  if (update) await addSettings(vm, update);
  return update !== undefined || pairs.length + operations.length > 0;
}
