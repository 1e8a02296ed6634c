// Runs Pacemaker's scheduler on the CIB after the loss of the primary n1. n2 has the replica.
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, vi } from 'vitest';
import { parseXml } from '../../src/common/xml.js';
import { scheduledDemotion, scheduledSteps } from '../../src/fencing/scheduled-steps.js';
import { isPromotedAfter } from '../../src/pacemaker/constraints.js';
import { pendingActions } from '../../src/pacemaker/pending-actions.js';
import { areAttemptsUsedUp, fencingOptions, misleadsFencer } from '../../src/pacemaker/request-fencing.js';
import { nextTransition } from '../../src/pacemaker/simulate.js';
import { testWithPacemaker as test } from '../fixtures/cib-file.js';
import { cibOf, IP_FIRST, VM_FIRST, type Cluster } from '../fixtures/lost-primary-cib.js';

const INSTANCE = { resource: 'vm1', clone: 'vm1-clone', node: 'n2' };
type Edit = (xml: string) => string;

const LOST = /in_ccm="false" crmd="offline"\s+join="down" expected="member"/;
const ONLINE = 'in_ccm="true" crmd="online" join="member" expected="member"';
const fenced: Edit = (xml) =>
  xml.replace(
    /<node_state id="1".*?<\/node_state>/s,
    '<node_state id="1" uname="n1" in_ccm="false" crmd="offline" join="down" expected="down"/>',
  );
const rejoined: Edit = (xml) =>
  fenced(xml).replace('in_ccm="false" crmd="offline"', 'in_ccm="true" crmd="online"');
/** The guest has died on n1, which has removed its score. */
const crashed: Edit = (xml) =>
  xml.replace(LOST, ONLINE).replace(/<nvpair id="status-1-master-vm1"[^>]*>/, '');
const constrained =
  (constraint: string): Edit =>
  (xml) =>
    xml.replace('</constraints>', `${constraint}$&`);
const ban = (role = '') =>
  constrained(`<rsc_location id="ban" rsc="vm1-clone" node="n2" score="-INFINITY" ${role}/>`);
const withoutQuorum: Edit = (xml) => xml.replace('have-quorum="1"', 'have-quorum="0"');

/** Points the cluster tools at the CIB. */
async function useCib(cluster: Cluster, ...edits: Edit[]): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-transition-'));
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await rm(folder, { recursive: true });
  });
  const xml = edits.reduce((text, edit) => edit(text), cibOf(cluster));
  await writeFile(join(folder, 'cib.xml'), xml);
  vi.stubEnv('CIB_file', join(folder, 'cib.xml'));
  vi.stubEnv('PATH', `${process.env['PATH'] ?? ''}:/usr/sbin`);
}

const FENCE_FIRST = { vm: {} };
const FREEZE = { properties: { 'no-quorum-policy': 'freeze' } };

test.for<[string, Cluster, Edit[], string]>([
  ['a tuned cluster', {}, [], 'fence n1, resume'],
  ['a VM that requires fencing', FENCE_FIRST, [], 'fence n1'],
  ['notifications', { clone: { notify: 'true' } }, [], 'fence n1'],
  ['notifications and a fenced node', { clone: { notify: 'true' } }, [fenced], 'resume'],
  ['a fenced node', FENCE_FIRST, [fenced], 'resume'],
  ['a node that has rejoined', FENCE_FIRST, [rejoined], 'resume'],
  ['a crashed guest', FENCE_FIRST, [crashed], 'resume'],
  ['maintenance mode', { properties: { 'maintenance-mode': 'true' } }, [], ''],
  ['an unmanaged VM', { clone: { 'is-managed': 'false' } }, [fenced], ''],
  ['fencing turned off', { properties: { 'stonith-enabled': 'false' } }, [ban()], ''],
  ['no quorum', {}, [withoutQuorum], ''],
  ['no quorum and the policy freeze', FREEZE, [fenced, withoutQuorum], ''],
  ['a ban', {}, [ban()], 'fence n1'],
  ['a ban of the Promoted role', {}, [ban('role="Promoted"')], 'fence n1'],
  ['a disabled VM', { clone: { 'target-role': 'Stopped' } }, [fenced], ''],
  ['the target role Unpromoted', { clone: { 'target-role': 'Unpromoted' } }, [fenced], ''],
  [
    'an order after a storage clone',
    { orders: ['first="storage-clone" then="vm1-clone"'] },
    [fenced],
    'resume',
  ],
  ['an order after a resource that must move', { orders: [IP_FIRST] }, [fenced], ''],
  ['an order before a resource on the lost node', { orders: [VM_FIRST] }, [], 'fence n1'],
  ['an order before a resource on the fenced node', { orders: [VM_FIRST] }, [fenced], 'resume'],
  ['an order before a resource beside the crashed guest', { orders: [VM_FIRST] }, [crashed], 'resume'],
])('the steps with %s', async ([, cluster, edits, expected]) => {
  await useCib(cluster, ...edits);
  const { fencings, may_resume } = scheduledSteps(await nextTransition(), INSTANCE, 'n1');
  const steps = [...fencings.map(({ node = '' }) => `fence ${node}`), ...(may_resume ? ['resume'] : [])];
  expect(steps.join(', ')).toBe(expected);
});

test('a lost node is not fenced for a VM that does not wait for it', async () => {
  await useCib({}, ban());
  const graph = await nextTransition();
  expect(scheduledSteps(graph, INSTANCE, 'n3').fencings).toEqual([]);
});

const twoNodes: Edit = (xml) =>
  xml.replace('<node id="3" uname="n3"/>', '').replace(/<node_state id="3".*?<\/node_state>/s, '');

test.for<[Cluster['properties'], string]>([
  [{}, '--reboot=n1 --delay=0 --tolerance=3 --timeout=60'],
  [
    { 'stonith-action': 'off', 'stonith-timeout': '2min' },
    '--fence=n1 --delay=0 --tolerance=3 --timeout=120',
  ],
  [{ 'priority-fencing-delay': '10s' }, '--reboot=n1 --delay=10 --tolerance=3 --timeout=60'],
])('the fence request with the properties %j', async ([properties = {}, expected]) => {
  await useCib({ properties, clone: { priority: '1' } }, twoNodes);
  const graph = await nextTransition();
  const options = scheduledSteps(graph, INSTANCE, 'n1').fencings.flatMap((action) =>
    fencingOptions(action, graph.fencing_timeout, 2500),
  );
  expect(options.join(' ')).toBe(`${expected} --tag=kemari`);
});

test.for<[string, Cluster, Edit[], string?]>([
  ['no change', {}, []],
  ['a ban of the Promoted role', {}, [ban('role="Promoted"')], 'pause'],
  ['the target role Unpromoted', { clone: { 'target-role': 'Unpromoted' } }, [], 'pause'],
  ['a ban in maintenance mode', { properties: { 'maintenance-mode': 'true' } }, [ban('role="Promoted"')]],
  ['no quorum and the policy freeze', FREEZE, [withoutQuorum]],
  ['a disabled VM, which Pacemaker stops itself', { clone: { 'target-role': 'Stopped' } }, []],
])('the demotion of a resumed guest with %s', async ([, cluster, edits, expected]) => {
  await useCib(cluster, fenced, ...edits);
  const graph = await nextTransition(undefined, 'vm1_promote_0@n2');
  expect(scheduledDemotion(graph, INSTANCE)).toBe(expected);
});

test('a resumed guest moves if the scheduler promotes another node', async () => {
  const alive: Edit = (xml) => xml.replace(LOST, ONLINE).replace('operation="promote"', 'operation="demote"');
  await useCib({}, alive, ban('role="Promoted"'));
  const graph = await nextTransition(undefined, 'vm1_promote_0@n2');
  expect(scheduledDemotion(graph, INSTANCE)).toBe('move');
});

test('only the actions on members count as pending', async () => {
  await useCib({});
  expect(await pendingActions()).toEqual([]);
  await useCib({}, (xml) =>
    xml.replaceAll(
      /(id="storage_last_0") operation="start" call-id="1" rc-code="0" op-status="0"/g,
      '$1 operation_key="storage:1_stop_0" operation="stop" on_node="n2" call-id="-1" rc-code="193" op-status="-1"',
    ),
  );
  expect(await pendingActions()).toMatchObject(Array(2).fill({ resource: 'storage', operation: 'stop' }));
});

test('a promotion waits for a pending promote that it is ordered after', () => {
  const order = 'first="storage-clone" first-action="promote" then="vm1-clone" then-action="promote"';
  const waits = (orders: string[], pending: string) =>
    isPromotedAfter(parseXml(cibOf({ orders })), 'vm1-clone', [
      { resource: pending, operation: 'promote', node: 'n2' },
    ]);
  expect([waits([order], 'storage'), waits([order], 'ip'), waits([], 'storage')]).toEqual([
    true,
    false,
    false,
  ]);
});

const timeOf = (minute: string) => Date.parse(`2027-01-02 ${minute}Z`);

test('the attempts to fence count from the loss of the node', () => {
  const failure = (minute: number) =>
    `<fence_event target="n1" status="failed" completed="2027-01-02 03:0${minute}:00Z"/>`;
  const history = parseXml(`<history>${[1, 2, 3].map(failure).join('')}</history>`);
  const isOver = (properties: Cluster['properties'] = {}, since = '03:00', until = '03:03') =>
    areAttemptsUsedUp(parseXml(cibOf({ properties })), history, 'n1', {
      since_ms: timeOf(since),
      until_ms: timeOf(until),
    });
  const three = { 'stonith-max-attempts': '3' };
  expect([isOver(), isOver(three), isOver(three, '03:02')]).toEqual([false, true, false]);
  expect(isOver(three, '03:00', '03:02')).toBe(false);
});

test.for<[string, string[], boolean]>([
  ['no record', [], false],
  ['an earlier fencing', ['n1 02:00'], false],
  ['a record from a clock that was an hour ahead', ['n1 02:00', 'n1 04:00'], true],
  ['such a record of another node', ['n3 04:00'], false],
  ['such a record and a fencing since the loss', ['n1 04:00', 'n1 03:01'], false],
])('the tolerance of a fence request with %s', ([, records, isDropped]) => {
  const events = records
    .map((record) => record.split(' '))
    .map(
      ([node, time]) =>
        `<fence_event target="${node}" status="success" action="reboot" completed="2027-01-02 ${time}:00Z"/>`,
    );
  const loss = { since_ms: timeOf('03:00'), until_ms: timeOf('03:02') };
  expect(misleadsFencer(parseXml(`<history>${events.join('')}</history>`), 'n1', loss)).toBe(isDropped);
});
