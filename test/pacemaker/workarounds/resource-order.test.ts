import { execa } from 'execa';
import { expect } from 'vitest';
import { nextTransition } from '../../../src/pacemaker/simulate.js';
import { moveBehind } from '../../../src/pacemaker/workarounds/resource-order.js';
import { CibFile, STORAGE, testWithPacemaker as test } from '../../fixtures/cib-file.js';

async function stopOrder(): Promise<string[]> {
  const { actions } = await nextTransition();
  const stops = actions.filter(({ kind, operation }) => kind === 'resource' && operation === 'stop');
  return stops.map(({ resource }) => resource).filter((resource) => !resource.startsWith('fence'));
}

test('the actions of a moved VM come last in the graph, also beside a comment', async () => {
  const file = await CibFile.protected();
  await file.add('resources', `<!-- storage -->${STORAGE}`);
  await file.settle();
  await execa('crm_standby', ['--node', 'n1', '--update', 'on']);
  expect(await stopOrder()).toEqual(['vm1', 'fs']);
  await moveBehind('vm1', ['fs']);
  expect(await stopOrder()).toEqual(['fs', 'vm1']);
});

test('the CIB stays unchanged if the other resources come first', async () => {
  const file = await CibFile.protected();
  await file.add('resources', STORAGE);
  const before = await file.text();
  await moveBehind('fs', ['vm1']);
  expect(await file.text()).toBe(before);
});
