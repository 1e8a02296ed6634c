// Each hazard is compared with the real scheduler: the guest ends with it, and no longer ends after its remedy.
import { expect } from 'vitest';
import { canOutweighSoleCopy, hazardsOf } from '../../../src/pacemaker/hazards.js';
import { completeSettings } from '../../../src/pacemaker/production-settings.js';
import { readResourceSettings } from '../../../src/pacemaker/resource-settings.js';
import {
  AFTER_STORAGE,
  CibFile,
  STORAGE,
  metaXml,
  preferenceXml,
  testWithPacemaker as test,
} from '../../fixtures/cib-file.js';

/** Pacemaker places it before the VM. If it stays on n1, a tie goes to n2, which has fewer resources. */
const ADDRESS = `<primitive id="ip" class="ocf" provider="pacemaker" type="Dummy">${metaXml('first', { priority: '5' })}</primitive>`;
const prefers = (resource: string, node: string, score: string) =>
  `<rsc_location id="${resource}-on-${node}" rsc="${resource}" node="${node}" score="${score}"/>`;
const ADDRESS_STAYS = '<rsc_location id="ip-stays" rsc="ip" node="n2" score="-INFINITY"/>';
const LOW_STICKINESS = `<rsc_defaults>${metaXml('rsc', { 'resource-stickiness': '100' })}</rsc_defaults>`;

interface Setup {
  readonly constraints: string;
  readonly defaults?: string;
  readonly clone?: Readonly<Record<string, string>>;
}

/** The guest, a storage clone and an address run on n1. n2 has just rejoined, and the address prefers it. */
async function rejoined({ constraints, defaults = '', clone }: Setup): Promise<CibFile> {
  const cib = await CibFile.protected();
  await cib.add('resources', STORAGE + ADDRESS);
  await cib.add('constraints', prefers('ip', 'n1', '1'));
  await cib.settle();
  await cib.add('constraints', constraints + prefers('ip', 'n2', 'INFINITY'));
  await cib.add('configuration', defaults);
  if (clone) await cib.add('clone', metaXml('own', clone));
  await completeSettings(await cib.read(), 'vm1');
  await cib.join(2);
  return cib;
}

async function assess(cib: CibFile) {
  const root = await cib.read();
  const vm = readResourceSettings(root, 'vm1');
  expect.assert(vm);
  return { hazards: hazardsOf(root, vm), needs_top_score: canOutweighSoleCopy(root, vm) };
}

const set = (id: string, ...members: string[]) =>
  `<resource_set id="${id}">${members.map((one) => `<resource_ref id="${one}"/>`).join('')}</resource_set>`;
const colocation = (attributes: string) => `<rsc_colocation id="with" score="INFINITY" ${attributes}/>`;

test.for<[string, Setup, RegExp]>([
  ['interleave=false', { constraints: AFTER_STORAGE, clone: { interleave: 'false' } }, /without interleave/],
  [
    'an order after a primitive',
    { constraints: '<rsc_order id="o" first="ip" then="vm1-clone"/>' },
    /whenever ip moves/,
  ],
  [
    'an order in a set',
    { constraints: `<rsc_order id="o">${set('s', 'ip', 'vm1-clone')}</rsc_order>` },
    /whenever ip moves/,
  ],
  [
    'a preference with low stickiness',
    { constraints: preferenceXml('n2'), defaults: LOW_STICKINESS },
    /prefer-n2 outweighs/,
  ],
  [
    'a preference of the storage clone',
    { constraints: AFTER_STORAGE + prefers('fs-clone', 'n2', '500') },
    /restarts fs-clone/,
  ],
  [
    'a colocation with a primitive',
    { constraints: colocation('rsc="vm1-clone" with-rsc="ip"') },
    /when ip moves/,
  ],
  [
    'a colocation of the Promoted role',
    { constraints: colocation('rsc="vm1-clone" rsc-role="Promoted" with-rsc="ip"') },
    /pauses the guest/,
  ],
  [
    'an infinite preference with a colocation with the storage',
    { constraints: colocation('rsc="vm1-clone" with-rsc="fs-clone"') + preferenceXml('n2') + ADDRESS_STAYS },
    /prefer-n2 has an infinite score/,
  ],
])('%s is reported, and the remedy keeps the primary running', async ([, setup, reason]) => {
  const cib = await rejoined(setup);
  const { hazards } = await assess(cib);
  expect(hazards.map((one) => one.reason)).toEqual([expect.stringMatching(reason)]);
  expect(await cib.actions()).toContain('demote n1');
  await cib.follow(hazards[0]?.next_step ?? '');
  expect((await assess(cib)).hazards).toEqual([]);
  expect(await cib.actions()).toEqual(['start n2']);
});

test.for<[string, Setup]>([
  [
    'a storage clone',
    {
      constraints:
        AFTER_STORAGE + colocation('rsc="vm1-clone" with-rsc="fs-clone"') + preferenceXml('n2', '50000'),
    },
  ],
  ['an optional order', { constraints: '<rsc_order id="o" first="ip" then="vm1-clone" kind="Optional"/>' }],
  [
    'an order of another resource',
    { constraints: `<rsc_order id="o">${set('s', 'vm1-clone', 'ip')}</rsc_order>` },
  ],
  ['a small preference', { constraints: preferenceXml('n2', '100'), defaults: LOW_STICKINESS }],
  [
    'an address that follows the guest',
    { constraints: colocation('rsc="ip" with-rsc="vm1-clone" with-rsc-role="Promoted"') },
  ],
  [
    'an infinite preference with a colocation of only the Promoted role with the storage',
    {
      constraints:
        colocation('rsc="vm1-clone" rsc-role="Promoted" with-rsc="fs-clone"') +
        preferenceXml('n2') +
        ADDRESS_STAYS,
    },
  ],
])('%s is no hazard', async ([, setup]) => {
  const cib = await rejoined(setup);
  expect((await assess(cib)).hazards).toEqual([]);
  expect(await cib.actions()).toEqual(['start n2']);
});

test.for<[string, Setup]>([
  ['low stickiness', { constraints: preferenceXml('n2'), defaults: LOW_STICKINESS }],
  ['a preference for the Promoted role', { constraints: preferenceXml('n2', 'INFINITY', 'Promoted') }],
  [
    'a finite colocation of the Promoted role',
    {
      constraints: colocation('rsc="vm1-clone" rsc-role="Promoted" with-rsc="ip"').replace(
        'INFINITY',
        '50000',
      ),
    },
  ],
])('with %s, the top score keeps the only copy running', async ([, setup]) => {
  const cib = await rejoined(setup);
  expect((await assess(cib)).needs_top_score).toBe(true);
  await cib.setScore('n1', '1000000');
  expect(await cib.actions()).toEqual(['start n2']);
});

test('an attribute on promote turns a reload into a restart, and removing it does not', async () => {
  const cib = await CibFile.protected();
  const pair =
    '<instance_attributes id="extra"><nvpair id="trace" name="trace_ra" value="1"/></instance_attributes>';
  await cib.edit((xml) => xml.replace(/(<op name="promote"[^>]*)\/>/, `$1>${pair}</op>`));
  await cib.add(
    'primitive',
    '<instance_attributes id="more"><nvpair id="level" name="log_level" value="debug"/></instance_attributes>',
  );
  expect(await cib.actions()).toContain('stop n1');
  await cib.follow((await assess(cib)).hazards[0]?.next_step ?? '');
  expect(await cib.actions()).toEqual(['reload-agent n1', 'reload-agent n2']);
});
