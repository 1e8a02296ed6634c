// Parses output of Pacemaker 3.0.0 (Debian 13) from test/fixtures/pacemaker-3: a protected guest on n2, before and
// after n2 lost power and was fenced. The other tests use the formats of 2.1.5.
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parseCib } from '../../src/pacemaker/cib.js';
import { readClusterStatus } from '../../src/pacemaker/cluster-status.js';
import { confirmFenced, viewCluster } from '../../src/pacemaker/cluster-view.js';
import { fencedNodes, lastFencings } from '../../src/pacemaker/fencing-history.js';
import { readAttributes } from '../../src/pacemaker/tools.js';

const printed = (name: string) =>
  parseCib(readFileSync(new URL(`../fixtures/pacemaker-3/${name}.xml`, import.meta.url), 'utf8'));

test('a protected guest', () => {
  expect(viewCluster(printed('cib-protected'), 'vm1')).toMatchObject({
    quorate: true,
    dc: 'n2',
    fencing: true,
    managed: true,
    nodes: new Map([
      ['n2', { membership: 'online', maintenance: false, role: 'promoted' }],
      ['n1', { membership: 'online', maintenance: false, role: 'unpromoted' }],
    ]),
  });
});

test('a fenced node in the CIB and the fencing history', () => {
  const history = printed('history');
  const seen = viewCluster(printed('cib-fenced'), 'vm1');
  expect(seen.nodes.get('n1')).toEqual({ membership: 'online', maintenance: false, role: 'promoted' });
  expect(seen.nodes.get('n2')?.membership).toBe('unconfirmed');
  expect(confirmFenced(seen, fencedNodes(history)).nodes.get('n2')?.membership).toBe('fenced');
  expect(fencedNodes(history)).toEqual(new Map([['n2', Date.UTC(2026, 11, 24, 4, 49, 31, 847)]]));
  expect(lastFencings(history).get('n2')).toMatchObject({ status: 'success', action: 'reboot' });
});

test('attributes, and what crm_mon shows', () => {
  expect(readAttributes(printed('attributes'))).toEqual(new Map([['n1', 'solo']]));
  const status = readClusterStatus(printed('crm_mon'));
  expect(status).toMatchObject({ quorate: true, dc: 'n1' });
  expect(status.nodes.map(({ name, online }) => [name, online])).toEqual([
    ['n1', true],
    ['n2', false],
  ]);
  expect(status.instances.find(({ role }) => role === 'Promoted')).toMatchObject({ node: 'n1' });
});

test.for(['orphaned', 'removed'])('a deleted resource with %s=true is not a VM', (name) => {
  const resource = `<resource id="vm1" resource_agent="ocf:kemari:vm" ${name}="true"/>`;
  expect(readClusterStatus(parseCib(`<resources>${resource}</resources>`)).vms).toEqual([]);
});
