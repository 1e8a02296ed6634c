import { expect, test } from 'vitest';
import {
  cleanupCommands,
  transientAttributes,
  type FailureRecords,
} from '../../../src/cli/drill/failure-records.js';
import type { Plan } from '../../../src/cli/drill/plan.js';
import { parseXml } from '../../../src/common/xml.js';

const KILL: Plan = {
  ...{ resource: 'vm1', fence: false, target: 'n1', other_resources: [], online_nodes: [] },
  vms: [{ resource: 'vm1', loses: 'primary', survivor: 'n2' }],
};

type Attributes = Readonly<Record<string, string>>;

function records(n1: Attributes = {}, n2: Attributes = {}): FailureRecords {
  const states = Object.entries({ n1, n2 }).map(([node, attributes]) => {
    const pairs = Object.entries(attributes).map(
      ([name, value]) => `<nvpair name="${name}" value="${value}"/>`,
    );
    return `<node_state uname="${node}"><transient_attributes>${pairs.join('')}</transient_attributes></node_state>`;
  });
  return transientAttributes(parseXml(`<cib>${states.join('')}</cib>`));
}

const commands = (before: FailureRecords, now: FailureRecords, plan = KILL) =>
  cleanupCommands(plan, before, now).map((command) => command.join(' '));
const cleanup = (node: string, operation: string, interval: string) =>
  `crm_resource --cleanup --resource vm1 --node ${node} --operation ${operation} --interval ${interval}`;
const FORGET = 'attrd_updater -n kemari-failure-vm1 -N n1 -D';

test('the cleanup names the operation that recorded the kill', () => {
  expect(commands(records(), records({ 'fail-count-vm1#asyncmon_0': '2' }))).toEqual([
    cleanup('n1', 'asyncmon', '0ms'),
    FORGET,
  ]);
  expect(commands(records(), records({ 'fail-count-vm1#monitor_5000': '1' }))).toEqual([
    cleanup('n1', 'monitor', '5000ms'),
    FORGET,
  ]);
});

test('earlier failures, and those of other operations, resources and nodes, stay', () => {
  const earlier = { 'fail-count-vm1#monitor_6000': '1' };
  const later = { 'fail-count-vm1#start_0': 'INFINITY', 'fail-count-vm10#asyncmon_0': '2' };
  const now = records({ ...earlier, ...later }, { 'fail-count-vm1#asyncmon_0': '2' });
  expect(commands(records(earlier), now)).toEqual([]);
});

test('an earlier failure of the same operation gets its count, time and cause back', () => {
  const failure = (count: string, time: string, cause: string) =>
    records({
      'fail-count-vm1#asyncmon_0': count,
      'last-failure-vm1#asyncmon_0': time,
      'kemari-failure-vm1': cause,
    });
  expect(commands(failure('2', '100', 'OOM'), failure('4', '200', 'killed'))).toEqual([
    'attrd_updater -n fail-count-vm1#asyncmon_0 -N n1 -U 2',
    'attrd_updater -n last-failure-vm1#asyncmon_0 -N n1 -U 100',
    'attrd_updater -n kemari-failure-vm1 -N n1 -U OOM',
  ]);
});

test('a failure on a node that has returned from the fencing stays', () => {
  expect(
    commands(records(), records({ 'fail-count-vm1#asyncmon_0': '2' }), { ...KILL, fence: true }),
  ).toEqual([]);
});
