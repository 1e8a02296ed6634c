import { expect, test } from 'vitest';
import { commandText, describePlan, examineGap } from '../../src/tune/describe.js';
import { examineTuning } from '../../src/tune/examine-tuning.js';
import { planTuning } from '../../src/tune/plan.js';
import { evidenceOf, PREFERRED_SPARE, type Cluster } from './cluster.js';

const PROPERTIES = { 'no-quorum-policy': 'freeze', 'transition-delay': '300ms', 'load-threshold': '0%' };
const LIMITED = { ...PROPERTIES, 'node-action-limit': '40' };
const EARLY = ['transition-delay=300ms', 'load-threshold=0%'];
const TUNED: Cluster = {
  ...{ properties: PROPERTIES, meta: { requires: 'quorum' }, vm: { has_witness: true } },
  cmap: { 'totem.token': '1000', 'quorum.device.timeout': '1750' },
};
const HEURISTIC = 'quorum.device.heuristics.exec_';
const SHARED_DISK: Cluster = { vm: { disk_wait: 'a shared disk' } };
const OPERATION =
  '<op id="start" name="start"><instance_attributes><nvpair name="a" value="b"/></instance_attributes></op>';

test.for<[string, Cluster, string[], string[]]>([
  ['a quorum device', {}, ['witness="third"', ...EARLY, 'requires=quorum'], []],
  [
    'three nodes',
    { nodes: 3 },
    ['witness="n1 n2 n3"', 'transition-delay=100ms', 'load-threshold=0%', 'requires=quorum'],
    [],
  ],
  ['a tuned cluster', TUNED, [], []],
  [
    'ten VMs',
    { ...TUNED, vms: 10, properties: { ...PROPERTIES, 'batch-limit': '10' } },
    ['transition-delay=750ms', 'batch-limit=0', 'node-action-limit=32'],
    [],
  ],
  ['a longer delay', { ...TUNED, vms: 2, properties: { ...PROPERTIES, 'transition-delay': '2s' } }, [], []],
  ["a site's heuristics", { cmap: { [`${HEURISTIC}ping`]: '/bin/ping gateway' } }, [], ['heuristics']],
  [
    'the heuristic of a grant holder',
    { cmap: { [`${HEURISTIC}kemari`]: '/bin/true' } },
    ['witness="third"', ...EARLY, 'requires=quorum'],
    [],
  ],
  ['no third machine', { qdevice: false }, [], ['no third machine']],
  ['no key', { key_error: 'the key is missing', vms: 2 }, [], ['the key is missing']],
  ['witnesses only on a pair', { answering: ['n1', 'n2'] }, [], ['no witness answers on third']],
  ['a node without a witness', { nodes: 3, answering: ['n1', 'n3'] }, [], ['no witness answers on n2']],
  ['a shared disk', SHARED_DISK, ['witness="third"'], ['a shared disk']],
  ['notifications', { clone: { notify: 'true' } }, ['witness="third"'], ['notify=true']],
  ['a promotion that must not fail', { promote_on_fail: 'restart' }, [], ['lacks on-fail=demote']],
  [
    'the same with a witness',
    { promote_on_fail: 'restart', vm: { has_witness: true } },
    [],
    ['lacks on-fail=demote'],
  ],
  [
    'a failure limit',
    { ...TUNED, clone: { 'migration-threshold': '3' } },
    ['migration-threshold=INFINITY'],
    [],
  ],
  [
    'four nodes with a device',
    { nodes: 4, qdevice: true },
    ['witness="third n1 n2 n3 n4"', ...EARLY, 'requires=quorum'],
    [],
  ],
  ['a preference that could move the replica', PREFERRED_SPARE, [], ['outweighs the stickiness']],
  [
    'a tuned VM whose promotion must not fail',
    { ...TUNED, promote_on_fail: 'restart' },
    ['requires=fencing'],
    ['lacks on-fail=demote'],
  ],
  ['six nodes', { nodes: 6 }, [], ['at most 5']],
  ['unfencing', { meta: { requires: 'unfencing' } }, ['witness="third"'], ['unfencing']],
  ['an operation that prevents a reload', { operations: OPERATION }, [], ['restarts the primary']],
  [
    'an unarmed pair',
    { ...TUNED, vm: { has_witness: true, unarmed_reason: 'no reply' } },
    [],
    ['not armed: no reply'],
  ],
])('the changes in the CIB and the advice for %s', ([, cluster, settings, reasons]) => {
  const properties = { 'no-quorum-policy': 'freeze', ...cluster.properties };
  const { changes, advice } = planTuning(evidenceOf({ ...cluster, properties }));
  expect(changes.flatMap(({ summary }) => /[\w-]+=(?:"[^"]*"|\S+)/.exec(summary) ?? [])).toEqual(settings);
  expect(advice.map(({ reason }) => reason)).toEqual(
    reasons.map((text) => expect.stringContaining(text) as string),
  );
});

test.for<[string, Cluster, number | undefined, number[]]>([
  ['a quorum device', {}, undefined, [18_600, 18_300, 3100, 1000]],
  ['three nodes', { nodes: 3 }, undefined, [18_630, 18_330, 2900, 1000]],
  ['three nodes and a short token', { nodes: 3 }, 300, [18_630, 18_330, 1360, 1000]],
  ['a spare node', { nodes: 3, clone: { 'clone-max': '2' } }, 300, [18_880, 18_330, 1610, 1000]],
  ['no third machine', { qdevice: false }, undefined, [17_200, 16_900, 12_800, 12_500]],
  ['a shared disk', SHARED_DISK, undefined, [18_600, 18_300, 12_800, 1000]],
  ['SBD', { uses_sbd: true }, undefined, [18_600, 18_300, 8900, 1000]],
  ['a witness alone', { vm: { has_witness: true } }, undefined, [18_600, 1000, 3100, 1000]],
  ['a tuned cluster', TUNED, undefined, [3100, 1000, 3100, 1000]],
])('the gaps of both nodes, now and tuned, for %s', ([, cluster, token_ms, expected]) => {
  const gaps = planTuning(evidenceOf(cluster), token_ms).vms.flatMap(({ now, tuned }) => [now, tuned]);
  expect(gaps.flatMap(({ primary, secondary }) => [primary.total_ms, secondary.total_ms])).toEqual(expected);
});

test('a failover journal needs the flag, and a promotion that can be early', () => {
  const vm = { disk_wait: 'a shared disk', lacks_journal: true };
  const ids = (cluster: Cluster, wanted: boolean) =>
    planTuning(evidenceOf({ vm, ...cluster }), undefined, wanted).changes.map(({ id }) => id);
  expect(planTuning(evidenceOf({ vm })).advice[0]?.next_step).toMatch(/--failover-journal.*confirmed writes/);
  expect(ids({}, true)).toEqual(expect.arrayContaining(['journal', 'witness', 'requires']));
  expect(planTuning(evidenceOf({ vm }), undefined, true).vms[0]?.tuned.primary.total_ms).toBe(3100);
  for (const found of [
    ids({}, false),
    ids({ qdevice: false }, true),
    ids(SHARED_DISK, true),
    ids({ meta: { requires: 'unfencing' } }, true),
  ])
    expect(found).not.toContain('journal');
  const { advice } = planTuning(evidenceOf({ vm, meta: { requires: 'unfencing' } }));
  expect(JSON.stringify(advice)).not.toContain('--failover-journal');
});

test.for<[string, Cluster, string | undefined]>([
  ['the default limit', { ...TUNED, vms: 20 }, '--update 0%'],
  ['a new load-threshold', { vms: 20 }, '--update 0%'],
  ['a cluster that keeps the default load-threshold', { vms: 20, qdevice: false }, '--delete'],
  [
    'the threshold of a killed run',
    { vms: 20, qdevice: false, properties: { 'load-threshold': '1%' } },
    '--update 0%',
  ],
  ['a sufficient limit', { ...TUNED, vms: 20, properties: LIMITED }, undefined],
  ['a pending limit', { ...TUNED, vms: 20, properties: LIMITED, is_limit_pending: true }, '--update 0%'],
  ['a pending limit that no VM needs', { ...TUNED, properties: LIMITED, is_limit_pending: true }, undefined],
])('the load level changes after the action limit, with %s', ([, cluster, restored]) => {
  const change = planTuning(evidenceOf(cluster)).changes.find(({ summary }) =>
    summary.includes('action-limit'),
  );
  const set = 'crm_attribute --type crm_config --name';
  expect(change?.commands.map(commandText)).toEqual(
    restored && [
      `${set} node-action-limit --update 40`,
      `${set} load-threshold --update 1%`,
      'sleep 35',
      `${set} load-threshold ${restored}`,
    ],
  );
  // An interrupted change must not leave the low threshold.
  expect([change?.restore, change?.undo.at(-1)]).toEqual([change?.commands.at(-1), change?.commands.at(-1)]);
});

test.for<[number, string, string | undefined]>([
  [4, '300ms', undefined],
  [5, '300ms', '500ms'],
  [20, '500ms', '800ms'],
  [20, '800ms', undefined],
])('the finding about %i VMs with transition-delay=%s', ([vms, delay, advised]) => {
  const properties = { ...PROPERTIES, 'transition-delay': delay };
  const [finding] = examineTuning(evidenceOf({ ...TUNED, vms, properties }));
  expect(finding?.remedy).toBe(advised && `pcs property set --force transition-delay=${advised}`);
});

test('the undo commands restore earlier values and delete new ones', () => {
  const cluster = {
    ...TUNED,
    properties: { 'load-threshold': '70%' },
    meta: { requires: 'fencing' },
    vm: {},
  };
  expect(planTuning(evidenceOf(cluster)).changes.flatMap(({ undo }) => undo.map(commandText))).toEqual([
    'crm_attribute --type crm_config --name no-quorum-policy --delete',
    'crm_resource --resource vm1 --force --delete-parameter witness',
    'crm_attribute --type crm_config --name transition-delay --delete',
    'crm_attribute --type crm_config --name load-threshold --update 70%',
    'crm_resource --resource vm1 --meta --force --set-parameter requires --parameter-value fencing',
  ]);
});

test.for<[string, Cluster, boolean]>([
  ['a quorum device', {}, true],
  ['three nodes without a witness', { nodes: 3, answering: [] }, true],
  ['the policy demote', { properties: { 'no-quorum-policy': 'demote' } }, true],
  ['two votes, which never lose quorum', { qdevice: false }, false],
])('whether no-quorum-policy=freeze precedes all other changes with %s', ([, cluster, isFirst]) => {
  const [first] = planTuning(evidenceOf(cluster)).changes;
  expect(first?.summary.endsWith('no-quorum-policy=freeze')).toBe(isFirst);
});

test('tune removes the witness from a cluster that does not support one', () => {
  const cmap = { ...TUNED.cmap, 'quorum.device.net.algorithm': 'lms' };
  const { changes, advice, vms } = planTuning(evidenceOf({ ...TUNED, cmap }));
  expect(changes.flatMap(({ commands }) => commands.map(commandText))).toEqual([
    'crm_resource --resource vm1 --meta --force --set-parameter requires --parameter-value fencing',
    'crm_resource --resource vm1 --force --delete-parameter witness',
  ]);
  expect(advice).toMatchObject([{ refused: 'witness', reason: expect.stringContaining('lms') as string }]);
  expect(vms[0]?.tuned.primary.total_ms).toBe(13_100);
});

test('the price of a shorter token names the unprotected guest', () => {
  const token = planTuning(evidenceOf()).changes.find(({ id }) => id === 'token');
  expect(token?.risk).toContain('can cost an unprotected guest');
});

test('without a third machine, the text shows what a witness would gain', () => {
  expect(describePlan(planTuning(evidenceOf({ qdevice: false }))).slice(0, 5)).toEqual([
    'Expected gap of vm1',
    '  Loss of the primary',
    '    now             17.2 s  (detection 6.6 s, fencing 10 s, promotion 0.6 s)',
    '    tuned           12.8 s  (detection 2.2 s, fencing 10 s, promotion 0.6 s)',
    '    with a witness   2.9 s  (detection 2.2 s, promotion 0.7 s)',
  ]);
});

test('doctor has one finding for all VMs, and none without a VM', () => {
  expect(examineGap(evidenceOf({ ...TUNED, vms: 2 })).map(({ says }) => says)).toEqual([
    'clients wait about 3.5 s if a primary fails, and 1 s if a secondary fails; see: kemari tune',
  ]);
  expect(examineGap(evidenceOf({ vms: 0 }))).toEqual([]);
});

const armedWith = (issuer: string): Cluster => ({ ...TUNED, vm: { has_witness: true, issuer } });

test.for<[string, Cluster, string[], string[]]>([
  ['nothing on a safe cluster', armedWith('third'), [], []],
  [
    "a quorum device's new address",
    { ...TUNED, lacks_device: true, vm: { has_witness: true, unarmed_reason: 'old is not a known host' } },
    [],
    ['witness'],
  ],
  [
    'a new quorum device that runs no witness',
    { ...TUNED, lacks_device: true, answering: [], vm: { has_witness: true } },
    [],
    ['requires', 'witness'],
  ],
  ['nothing on an untuned cluster', { qdevice: false, clone: { 'migration-threshold': '3' } }, [], ['token']],
  ['a failure limit', { ...TUNED, clone: { 'migration-threshold': '3' } }, ['weak'], ['migration-threshold']],
  [
    'a ticket in an unsupported cluster',
    { ...armedWith('third'), cmap: { ...TUNED.cmap, 'quorum.device.net.algorithm': 'lms' } },
    ['bad'],
    ['requires', 'witness'],
  ],
])('doctor reports and tune corrects %s', ([, cluster, verdicts, changes]) => {
  expect(examineTuning(evidenceOf(cluster)).map(({ verdict }) => verdict)).toEqual(verdicts);
  expect(planTuning(evidenceOf(cluster)).changes.map(({ id }) => id)).toEqual(changes);
});
