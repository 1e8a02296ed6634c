// The CIBs of Pacemaker 2.1.5 in test/fixtures/cib: a protected guest whose primary is n1; the same after n2 was fenced.
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parseCib } from '../../src/pacemaker/cib.js';
import { constraintPath, formatConstraint, parseConstraint } from '../../src/pacemaker/fencing-constraint.js';
import {
  confirmFenced,
  ignoreEarlierFencing,
  markRecentlyFenced,
  recordedRole,
  viewCluster,
} from '../../src/pacemaker/cluster-view.js';
import { parseXml } from '../../src/common/xml.js';

const text = (name: string) => readFileSync(new URL(`../fixtures/cib/${name}.xml`, import.meta.url), 'utf8');
const view = (xml: string) => viewCluster(parseCib(xml), 'vm1');
const constraint = { owner: 'n1', generation: 8, engine_id: '0d6c2a54-88c3-4a5e-9e5a-3d1f0c2b7a11' };

test('a protected guest', () => {
  expect(view(text('protected'))).toEqual({
    quorate: true,
    dc: 'n1',
    fencing: true,
    non_power_agent: undefined,
    managed: true,
    target: 'vm1-clone',
    constraint: undefined,
    nodes: new Map([
      ['n1', { membership: 'online', maintenance: false, role: 'promoted' }],
      ['n2', { membership: 'online', maintenance: false, role: 'unpromoted' }],
    ]),
  });
});

test('a degraded guest that was stopped, and is started again as a replica', () => {
  const restarted = text('protected')
    .replace(
      /operation_key="vm1_promote_0" operation="promote"/,
      'operation_key="vm1_start_0" operation="start"',
    )
    .replace(/<lrm_rsc_op id="vm1_monitor_5000" .*\/>/, '');
  expect(restarted).toContain('id="vm1_last_failure_0" operation_key="vm1_monitor_5000"');
  expect(view(restarted).nodes.get('n1')?.role).toBe('unpromoted');
});

test('a fencing record does not count if the node has run since', () => {
  const membership = (fenced_ms: number, name: string, since_ms: number) => {
    const confirmed = confirmFenced(view(text('fenced')), new Map([['n2', fenced_ms]]));
    return ignoreEarlierFencing(confirmed, name, since_ms).nodes.get('n2')?.membership;
  };
  expect(membership(1000, 'n2', 1001)).toBe('unconfirmed');
  expect(membership(1000, 'n2', 1000)).toBe('fenced');
  expect(membership(1000, 'n1', 1001)).toBe('fenced');
  expect(membership(0, 'n2', 1001)).toBe('fenced');
});

test('the fencing history distinguishes a fenced node from a lost status section', () => {
  const seen = view(text('fenced'));
  const n2 = { membership: 'unconfirmed', maintenance: false, role: 'unknown' } as const;
  expect(seen.nodes.get('n2')).toEqual(n2);
  expect(
    confirmFenced(
      seen,
      new Map([
        ['n1', 0],
        ['n2', 0],
      ]),
    ).nodes,
  ).toEqual(new Map([...seen.nodes, ['n2', { ...n2, membership: 'fenced' }]]));
  expect(confirmFenced(seen, new Map([['n1', 0]])).nodes).toEqual(seen.nodes);
});

/** The node_state of n2 with other attributes. */
function state(attributes: string): string {
  return text('protected').replace(
    /<node_state id="2" [^>]*>/,
    `<node_state id="2" uname="n2" ${attributes}>`,
  );
}
test.each([
  ['in_ccm="true" crmd="online" join="member" expected="member"', 'online'],
  ['in_ccm="1796010000" crmd="1796010001" join="member" expected="member"', 'online'],
  ['in_ccm="false" crmd="offline" join="down" expected="down"', 'left'],
  ['in_ccm="0" crmd="0" join="down" expected="down"', 'left'],
  ['in_ccm="0" crmd="offline" join="down" expected="down"', 'left'],
  ['in_ccm="false" crmd="offline" join="down" expected="member"', 'unclear'],
  ['in_ccm="0" crmd="0" join="member" expected="member"', 'unclear'],
  ['in_ccm="true" crmd="online" join="down" expected="down"', 'unclear'],
  ['in_ccm="true" crmd="offline" join="down" expected="down"', 'unclear'],
  ['in_ccm="1796010000" crmd="1796010001" join="pending" expected="member"', 'unclear'],
  ['crmd="offline" join="down" expected="down"', 'unclear'],
  ['in_ccm="false" join="down" expected="down"', 'unclear'],
  ['', 'unclear'],
])('%s is %s', (attributes, membership) => {
  expect(view(state(attributes)).nodes.get('n2')?.membership).toBe(membership);
});

test('a node that was removed and then fenced is offline', () => {
  const bare = (attributes: string) =>
    view(
      text('protected').replace(
        /<node_state id="2"[^]*?<\/node_state>/,
        `<node_state id="2" uname="n2" ${attributes}/>`,
      ),
    ).nodes.get('n2')?.membership;
  expect(bare('join="down" expected="down"')).toBe('unconfirmed');
  expect(bare('in_ccm="true" join="down" expected="down"')).toBe('unclear');
  expect(bare('join="member" expected="member"')).toBe('unclear');
});

test('a removed node counts as fenced only if the fencing followed its last message', () => {
  const seen = view(text('protected'));
  const confirmed = confirmFenced(seen, new Map([['n9', 1000]]));
  expect(markRecentlyFenced(confirmed, 5000, 4001, false).nodes.get('n9')?.membership).toBe('fenced');
  expect(markRecentlyFenced(confirmed, 5000, 4000, false).nodes).toEqual(seen.nodes);
  expect(markRecentlyFenced(confirmed, 999, 4001, false).nodes).toEqual(seen.nodes);
  expect(markRecentlyFenced(seen, 5000, 5000, false).nodes).toEqual(seen.nodes);
});

test('a fenced node that rejoined counts as fenced until it is probed', () => {
  const back = text('protected').replace(/<lrm_resource id="vm1"[^]*?<\/lrm_resource>/g, '');
  const confirmed = confirmFenced(view(back), new Map([['n1', 1000]]));
  expect(confirmed.nodes.get('n1')).toMatchObject({ membership: 'online', role: 'unknown' });
  expect(markRecentlyFenced(confirmed, 5000, 4001, true).nodes.get('n1')?.membership).toBe('fenced');
  // Exceptions: it owns the constraint, it has sent a message since, it was not the peer, or it has a history.
  expect(markRecentlyFenced({ ...confirmed, constraint }, 5000, 4001, true).nodes).toEqual(confirmed.nodes);
  expect(markRecentlyFenced(confirmed, 5000, 4000, true).nodes).toEqual(confirmed.nodes);
  expect(markRecentlyFenced(confirmed, 5000, 4001, false).nodes).toEqual(confirmed.nodes);
  const probed = confirmFenced(view(text('protected')), new Map([['n1', 1000]]));
  expect(markRecentlyFenced(probed, 5000, 4001, true).nodes).toEqual(probed.nodes);
});

const pair = (name: string, value: string) => `<nvpair id="x-${name}" name="${name}" value="${value}"/>`;
test.each([
  [
    'the cluster is in maintenance',
    '<cluster_property_set id="lab-properties">',
    pair('maintenance-mode', 'true'),
  ],
  [
    'the clone is not managed',
    '<meta_attributes id="vm1-clone-meta_attributes">',
    pair('is-managed', 'false'),
  ],
  [
    'the clone is in maintenance',
    '<meta_attributes id="vm1-clone-meta_attributes">',
    pair('maintenance', 'yes'),
  ],
])('%s: the resource is unmanaged', (_, place, inside) => {
  const xml = text('protected');
  expect(xml).toContain(place);
  expect(view(xml.replace(place, `${place}${inside}`)).managed).toBe(false);
});

test.each([
  [
    'the defaults',
    '<constraints>',
    `<op_defaults><meta_attributes id="o">${pair('record-pending', 'false')}</meta_attributes></op_defaults><constraints>`,
  ],
  ['an operation', 'name="start"', 'name="start" record-pending="no"'],
])('the role is unclear if record-pending is disabled in %s', (_, place, instead) => {
  const xml = text('protected');
  expect(xml).toContain(place);
  const nodes = view(xml.replace(place, instead)).nodes;
  expect(nodes.get('n2')?.role).toBe('unclear');
  expect(nodes.get('n1')?.role).toBe('promoted');
});

test('a node in maintenance, and a cluster without fencing or quorum', () => {
  const node = '<node id="2" uname="n2"';
  const inside = `<instance_attributes id="nodes-2">${pair('maintenance', 'on')}</instance_attributes>`;
  const xml = text('protected').replace(/<node id="2" uname="n2"\/>/, `${node}>${inside}</node>`);
  expect(view(xml).nodes.get('n2')?.maintenance).toBe(true);
  expect(view(xml).nodes.get('n1')?.maintenance).toBe(false);
  const bare = text('protected').replace(
    'name="stonith-enabled" value="true"',
    'name="fencing-enabled" value="off"',
  );
  expect(view(bare).fencing).toBe(false);
  const alone = view(text('protected').replace('have-quorum="1" dc-uuid="1"', 'have-quorum="0"'));
  expect(alone).toMatchObject({ quorate: false, dc: undefined });
});

test('a fencing constraint round-trips, and its XPath includes the generation', () => {
  const constraints = (inside: string) => parseXml(`<constraints>${inside}</constraints>`);
  const named = { ...constraint, owner: `n1.<"&'` };
  expect(parseConstraint('vm1', constraints(formatConstraint('vm1', 'vm1-clone', named)))).toEqual(named);
  expect(
    parseConstraint('vm', constraints(formatConstraint('vm1', 'vm1-clone', constraint))),
  ).toBeUndefined();
  expect(parseConstraint('vm1', constraints(''))).toBeUndefined();
  expect(
    parseConstraint(
      'vm1',
      constraints('<rsc_location id="kemari-claim-vm1" rsc="vm1" node="n1" score="1"/>'),
    ),
  ).toBeNull();
  expect(constraintPath('vm1', constraint)).not.toBe(constraintPath('vm1', { ...constraint, generation: 9 }));
});

const operation = (name: string, call: number, change = {}) => ({
  name,
  recurring: false,
  last_failure: false,
  call,
  status: 0,
  code: 0,
  ...change,
});
test.each([
  ['nothing is recorded', [], 'unknown'],
  ['started', [operation('start', 3)], 'unpromoted'],
  ['promoted', [operation('start', 3), operation('promote', 5)], 'promoted'],
  ['demoted', [operation('promote', 5), operation('demote', 9)], 'unpromoted'],
  ['stopped', [operation('demote', 9), operation('stop', 11)], 'stopped'],
  ['in another order', [operation('stop', 11), operation('demote', 9)], 'stopped'],
  ['a probe that found nothing', [operation('monitor', 3, { code: 7 })], 'stopped'],
  ['a probe that found it', [operation('monitor', 3, { code: 8 })], 'promoted'],
  ['a probe that found a replica', [operation('monitor', 3)], 'unpromoted'],
  ['a probe that failed', [operation('monitor', 3, { code: 1 })], 'unclear'],
  [
    'marked failed by crm_resource',
    [operation('stop', 11), operation('asyncmon', 12, { code: 1 })],
    'stopped',
  ],
  [
    'a recurring monitor does not change the role',
    [operation('promote', 5), operation('monitor', 7, { recurring: true, code: 7 })],
    'promoted',
  ],
  [
    'reloaded while it was promoted: that is recorded as a start',
    [operation('promote', 5), operation('monitor', 7, { recurring: true, code: 8 }), operation('start', 9)],
    'promoted',
  ],
  [
    'reloaded while unpromoted',
    [operation('monitor', 7, { recurring: true }), operation('start', 9)],
    'unpromoted',
  ],
  [
    'started again after it had been promoted and degraded: that stays on record',
    [operation('monitor', 7, { recurring: true, last_failure: true, code: 191 }), operation('start', 13)],
    'unpromoted',
  ],
  ['a stop that failed', [operation('start', 3), operation('stop', 5, { code: 1 })], 'unclear'],
  [
    'a demote that timed out',
    [operation('promote', 3), operation('demote', 5, { status: 2, code: 1 })],
    'unclear',
  ],
  ['a pending start', [operation('stop', 5), operation('start', -1, { status: -1, code: 193 })], 'unclear'],
  ['an operation without a call id', [operation('stop', NaN)], 'unclear'],
] as const)('%s', (_, operations, role) => {
  expect(recordedRole(operations)).toBe(role);
});

test.each([
  ['that monitor failed', { last_failure: true, call: 25, code: 9 }, 'unpromoted'],
  ['a later monitor found it unpromoted', { call: 31 }, 'unpromoted'],
  ['that monitor was only degraded', { last_failure: true, call: 25, code: 191 }, 'promoted'],
  ['a monitor of an earlier promotion failed', { last_failure: true, call: 12, code: 9 }, 'promoted'],
  ['an earlier monitor found it unpromoted', { call: 20 }, 'promoted'],
  ['a later monitor is pending', { call: 31, status: -1 }, 'promoted'],
  ['a later monitor found it promoted', { call: 31, code: 8 }, 'promoted'],
])('the role after a Promoted monitor and a start, if %s', (_, other, role) => {
  const monitor = { name: 'monitor', recurring: true, last_failure: false, status: 0, code: 0 };
  const start = { ...monitor, name: 'start', recurring: false, call: 30 };
  expect(recordedRole([{ ...monitor, call: 25, code: 8 }, start, { ...monitor, ...other }])).toBe(role);
});
