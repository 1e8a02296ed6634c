import { expect, test } from 'vitest';
import { parseCib } from '../../src/pacemaker/cib.js';
import { makePromotableCommand, vmResources } from '../../src/pacemaker/resources.js';

const VM = '<primitive id="vm1" provider="kemari" type="vm"/>';
const SITE = `<group id="site"><primitive id="ip" type="IPaddr2"/>${VM}</group>`;
const LEAVE = 'pcs resource group remove site vm1; pcs resource promotable vm1';
const STORAGE_STEPS = 'the steps for storage under "Groups" in docs/migrating.md';

test.for([
  ['no parent', VM, 'pcs resource promotable vm1'],
  ['a clone', `<clone id="c">${VM}</clone>`, 'pcs resource meta c promotable=true'],
  ['a group of its own', `<group id="site">${VM}</group>`, 'pcs resource promotable site'],
  ['a group with an address', SITE, LEAVE],
  ['a cloned group with an address', `<clone id="c">${SITE}</clone>`, LEAVE],
  ['a group with storage', SITE.replace('IPaddr2', 'Filesystem'), STORAGE_STEPS],
] as const)('the advice for a VM with %s promotes only the VM', ([, resources, command]) => {
  const cib = parseCib(`<cib><resources>${resources}</resources></cib>`);
  expect(vmResources(cib).map(({ primitive }) => makePromotableCommand(cib, primitive))).toEqual([command]);
});
