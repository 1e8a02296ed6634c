// Adds the settings that a VM needs in production and that agent metadata cannot express.
//
// None of them is part of an operation digest, so adding them restarts nothing. A value that the operator has set, on
// the resource or in the defaults, is never changed.
import { descendants, type Element } from '../common/xml.js';
import { isYes } from './cib.js';
import { isPrimaryMonitor, readResourceSettings, type ResourceSettings } from './resource-settings.js';
import { idOf } from './resources.js';
import { modifyCib, tool } from './tools.js';

const STICKINESS = 'resource-stickiness';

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

function pairId(clone: string, name: string): string {
  return `${clone}-kemari-${name}`;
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
  const onFail = operations.map(({ id }) => `<op id="${id}" on-fail="demote"/>`).join('');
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

/** Returns the XPath of the stickiness that the agent has added, if the clone has spare nodes by now. Pure. */
export function obsoleteStickiness({ path: [clone], has_spare_nodes }: ResourceSettings): string | undefined {
  if (!clone || !has_spare_nodes) return undefined;
  const [id, value] = [pairId(idOf(clone), STICKINESS), CLONE_SETTINGS[STICKINESS]];
  const exists = descendants(clone, 'nvpair').some(
    (pair) => idOf(pair) === id && pair.attributes.get('value') === value,
  );
  return exists ? `//nvpair[@id='${id}' and @value='${value}']` : undefined;
}

/**
 * @param cib the CIB or its configuration section
 * @returns whether the CIB was changed
 * @throws AgentError if the update fails, also if another node has just made it
 */
export async function completeSettings(cib: Element, resource: string): Promise<boolean> {
  const vm = readResourceSettings(cib, resource);
  const [update, obsolete] = vm ? [settingsUpdate(vm), obsoleteStickiness(vm)] : [];
  if (obsolete !== undefined) await tool('cibadmin', ['--delete', '--xpath', obsolete]);
  if (update) await modifyCib(update);
  return (update ?? obsolete) !== undefined;
}
