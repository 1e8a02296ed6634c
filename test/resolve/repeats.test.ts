// An element that may appear only once is accepted twice if both are equal.
import { expect, test } from 'vitest';
import { inspectDomain, parseDomain } from '../../src/domain/read-domain.js';
import { fixture } from '../domain/domains.js';
import { atImport, hostWithoutQemu, textOf } from './fixture.js';

const DOMAIN = fixture('cases/two-networks-one-bridge.xml')
  .replace(/type='(network|direct)'/g, "type='bridge'")
  .replace(/<source (network|dev)=.*\/>/g, "<source bridge='br0'/>");
const withRepeat = (repeat: string): string => DOMAIN.replace("<source bridge='br0'/>", `$&${repeat}`);
const inspect = (text: string) => inspectDomain(parseDomain(text, 'vm.xml').root);

test('an equal duplicate does not change the VM', () => {
  const { vm, refusals } = inspect(withRepeat('<source  bridge="br0"></source>'));
  expect(refusals).toEqual([]);
  expect(vm).toEqual(inspect(DOMAIN).vm);
});

test('import removes an equal duplicate before it edits the element', async () => {
  const { vm, output, changes } = await atImport(
    withRepeat("<source bridge='br0'/>"),
    await hostWithoutQemu(),
    {
      bridges: [{ source: 'br0', bridge: 'br1' }],
    },
  );
  expect(vm?.interfaces.map(({ bridge }) => bridge)).toEqual(['br1', 'br1']);
  expect(output).not.toContain('br0');
  expect(textOf(changes)).toContain('removed <source>, because it repeats an equal element');
});

test.each([
  ['a different duplicate', withRepeat("<source bridge='br1'/>")],
  ['a second <devices>', DOMAIN.replace(/<devices>[^]*<\/devices>/, '$&$&')],
])('import refuses %s', async (_, text) => {
  expect(textOf((await atImport(text, await hostWithoutQemu())).refusals)).toContain(
    'appears more than once',
  );
});
