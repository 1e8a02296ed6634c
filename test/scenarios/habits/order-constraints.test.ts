// Shows with the real scheduler why no order constraint can replace boot_after. The database cannot be promoted.
import { execa } from 'execa';
import { expect } from 'vitest';
import { CibFile, metaXml, testWithPacemaker as test } from '../../fixtures/cib-file.js';

const DATABASE = `<clone id="db-clone">${metaXml('db-meta', { promotable: 'true' })}<primitive id="db" class="ocf" provider="pacemaker" type="Stateful"/></clone>`;

async function ordered(action: string, kind: string): Promise<CibFile> {
  const cib = await CibFile.protected();
  await cib.add('resources', DATABASE);
  await cib.settle();
  await cib.add(
    'constraints',
    `<rsc_order id="o" first="db-clone" first-action="promote" then="vm1-clone" then-action="${action}" kind="${kind}" symmetrical="false"/>`,
  );
  return cib;
}

test('a mandatory order of the promotions blocks a failover', async () => {
  expect(await (await ordered('promote', 'Mandatory')).actions('--node-fail=n1')).toEqual([]);
});

test('an optional order does not hold a promotion back', async () => {
  expect(await (await ordered('promote', 'Optional')).actions('--node-fail=n1')).toEqual(['promote n2']);
});

test.for([
  ['Mandatory', true],
  ['Optional', false],
] as const)('an order before the start treats a new replica like a boot: %s', async ([kind, isBlocked]) => {
  const cib = await ordered('start', kind);
  await cib.join(2);
  const { stdout } = await execa('crm_simulate', ['--run', '--xml-file', cib.path]);
  expect(/Start +vm1.*/.exec(stdout)?.[0].includes('(blocked)')).toBe(isBlocked);
});
