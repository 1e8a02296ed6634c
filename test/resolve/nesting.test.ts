import { expect, test } from 'vitest';
import { domainXml } from '../lab/kemari/domain.js';
import { atImport, hostWith } from './fixture.js';

test.each([
  ["<cpu mode='host-passthrough'/>", 1],
  ["<cpu mode='host-model'/>", 1],
  ["<cpu mode='maximum'/>", 1],
  ["<cpu mode='host-passthrough'><feature policy='require' name='vmx'/></cpu>", 1],
  ["<cpu mode='host-passthrough'><feature policy='disable' name='vmx'/></cpu>", 0],
  ['<cpu><model>qemu64</model></cpu>', 0],
])('the import of %s gives %d notices of nested virtualization', async (cpu, count) => {
  const { notices } = await atImport(domainXml().replace('<devices>', `${cpu}<devices>`), await hostWith());
  expect(notices.filter(({ feature }) => feature === 'nested-virtualization')).toHaveLength(count);
});
