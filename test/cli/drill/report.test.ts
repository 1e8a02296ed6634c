import { expect, test } from 'vitest';
import { NOTHING_OBSERVED, type Observation } from '../../../src/cli/drill/observation.js';
import type { Plan } from '../../../src/cli/drill/plan.js';
import {
  describePlan,
  describeRecovery,
  describeReport,
  reportOf,
  type Findings,
} from '../../../src/cli/drill/report.js';

const PLAN: Plan = {
  ...{ resource: 'vm1', fence: true, target: 'n1', other_resources: ['ip'], online_nodes: [] },
  vms: [
    { resource: 'vm1', loses: 'primary', survivor: 'n2' },
    { resource: 'vm2', loses: 'replica', survivor: 'n3' },
  ],
};
const SURVIVED: Observation = { gap_ms: 1234, unprotected_ms: 20_000, loss: null };

function report(vm2: Observation, change: Partial<Findings> = {}) {
  const observations = new Map(Object.entries({ vm1: SURVIVED, vm2 }));
  return reportOf(PLAN, {
    observations,
    ping_gap_ms: null,
    ping_node: null,
    failures: [],
    unfinished: undefined,
    ...change,
  });
}

test.for([
  ['down', 'vm1_asyncmon_0 failed on n1', null, ['vm1: the guest runs; waiting for a new replica']],
  ['unprotected', 'vm1_asyncmon_0 failed on n1', null, ['vm1: the guest runs; waiting for a new replica']],
  ['syncing', 'the initial sync is at 70%', null, ['vm1: syncing: the initial sync is at 70%']],
  ['unhealthy', 'the disk hangs', null, ['vm1: unhealthy: the disk hangs']],
  ['unknown', 'n2 reports no state', 6400, ['waiting for Pacemaker to finish']],
  ['protected', null, 6400, []],
] as const)(
  'the progress for the state %s omits the fault of the drill',
  ([state, reason, unprotected_ms, lines]) => {
    const observations = new Map([['vm1', { ...SURVIVED, unprotected_ms }]]);
    expect(describeRecovery([{ resource: 'vm1', protection: { state, reason } }], observations)).toEqual(
      lines,
    );
  },
);

test('the announcement names everything that a fencing affects', () => {
  expect(describePlan(PLAN).slice(1, -1)).toEqual([
    '  vm1 fails over to n2',
    '  vm2 on n3 loses its replica',
    '  Pacemaker recovers ip',
  ]);
});

test('the ping gap belongs to the named VM', () => {
  expect(describeReport(report(SURVIVED, { ping_gap_ms: 1300, ping_node: 'n3' }))).toEqual([
    'vm1: the guest kept running on n2',
    '  network gap  1.23 s',
    '  ping gap     1.30 s',
    '  unprotected  20.00 s',
    'vm2: the guest kept running on n3',
    '  network gap  1.23 s',
    '  unprotected  20.00 s',
    'The drill passed.',
  ]);
});

test('pings from the survivor do not count as a test of the switch', () => {
  expect(describeReport(report(SURVIVED, { ping_gap_ms: 1300, ping_node: 'n2' })).slice(-2)).toEqual([
    'The switch was not tested, because n2 has pinged its own guest. Ping the guest from a client.',
    'The drill passed.',
  ]);
});

test('the loss of any guest fails the drill, even an unfinished one', () => {
  expect(report({ ...SURVIVED, loss: 'the guest powered off' }, { unfinished: 'interrupted' })).toMatchObject(
    {
      result: 'failed',
      vms: [{ kept_running: true }, { kept_running: false }],
      problems: ['vm2: the guest powered off; see /var/log/kemari/vm2.log on n3', 'interrupted'],
    },
  );
  expect(report(SURVIVED, { failures: ['no reply'] }).result).toBe('failed');
});

test('an unfinished drill claims nothing about a guest that it has not seen continue', () => {
  expect(report(NOTHING_OBSERVED, { unfinished: 'interrupted' })).toMatchObject({
    result: 'unfinished',
    vms: [{ kept_running: true }, { kept_running: null, gap_ms: null }],
  });
});
