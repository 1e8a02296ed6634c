// Compares the predicted waits with the transition that Pacemaker's scheduler computes for a lost primary.
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { parseXml } from '../../src/common/xml.js';
import { EARLY_PROPERTIES, fencingWaitsOf } from '../../src/pacemaker/early-promotion.js';
import { readResourceSettings } from '../../src/pacemaker/resource-settings.js';
import { cibOf, IP_FIRST, VM_FIRST, type Cluster, type Pairs } from '../fixtures/lost-primary-cib.js';

function causesOf(cluster: Cluster): string[] {
  const cib = parseXml(cibOf(cluster));
  const vm = readResourceSettings(cib, 'vm1');
  expect.assert(vm);
  return fencingWaitsOf(cib, vm).map(({ cause }) => cause);
}

async function schedulerWaits(cluster: Cluster): Promise<boolean> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-transition-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  await writeFile(join(folder, 'cib.xml'), cibOf(cluster));
  await execa('crm_simulate', ['--run', '--xml-file=cib.xml', '--save-dotfile=graph.dot'], { cwd: folder });
  const graph = await readFile(join(folder, 'graph.dot'), 'utf8');
  const edges = [...graph.matchAll(/^"(.+)" -> "(.+)"/gm)];
  const later = new Set<string | undefined>(["stonith 'reboot' n1"]);
  for (const action of later) for (const [, from, to] of edges) if (from === action) later.add(to);
  expect(graph).toContain('"vm1_promote_0 n2" [ style=bold');
  return later.has('vm1_promote_0 n2');
}

test.for<[string, Cluster, string[]]>([
  ['requires=quorum on the primitive', {}, []],
  ['requires=quorum on the clone', { vm: {}, clone: { requires: 'quorum' } }, []],
  ['the default of requires', { vm: {} }, ['requires']],
  [
    'a primitive that overrides its clone',
    { vm: { requires: 'fencing' }, clone: { requires: 'quorum' } },
    ['requires'],
  ],
  ['unfencing', { vm: {}, fencer: { provides: 'unfencing' } }, ['unfencing']],
  ['notifications', { clone: { notify: 'true' } }, ['notify']],
  ['an order after a storage clone', { orders: ['first="storage-clone" then="vm1-clone"'] }, []],
  ['an order after a primitive', { orders: [IP_FIRST] }, ['order']],
  [
    'an order after a primitive that needs only quorum',
    { orders: [IP_FIRST], ip: { requires: 'quorum' } },
    [],
  ],
  ['an order before a primitive', { orders: [VM_FIRST] }, ['order']],
  ['a one-way order before a primitive', { orders: [`${VM_FIRST} symmetrical="false"`] }, []],
  [
    'an order before a clone',
    { orders: ['first="vm1-clone" then="storage-clone" kind="Optional"'] },
    ['order'],
  ],
  [
    'a chain of orders',
    { orders: [VM_FIRST, 'first="ip" then="storage-clone" kind="Optional"'], ip: { requires: 'quorum' } },
    ['order'],
  ],
])('the prediction matches the scheduler with %s', async ([, cluster, causes]) => {
  expect(causesOf(cluster)).toEqual(causes);
  expect(await schedulerWaits(cluster)).toBe(causes.length > 0);
});

test.for<[Pairs, string[]]>([
  [{}, ['transition-delay', 'load-threshold']],
  [{ 'transition-delay': '0s', 'load-threshold': '0%' }, ['transition-delay']],
  [{ 'transition-delay': '1s', 'load-threshold': '1000%' }, ['load-threshold']],
  [{ ...EARLY_PROPERTIES, 'batch-limit': '1' }, ['batch-limit']],
  [{ ...EARLY_PROPERTIES, 'batch-limit': '30' }, []],
])('the controller waits with the properties %j because of %j', ([properties, causes]) => {
  expect(causesOf({ properties })).toEqual(causes);
});
