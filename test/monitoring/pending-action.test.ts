import { expect, test } from 'vitest';
import type { VmState } from '../../src/monitoring/assess.js';
import { actionInTheWay } from '../../src/monitoring/pending-action.js';
import type { ClusterStatus } from '../../src/pacemaker/cluster-status.js';

const PENDING = [
  { resource: 'vm1', operation: 'monitor', node: 'n1' },
  { resource: 'vm2', operation: 'stop', node: 'n2' },
];

test.for<[VmState, string, string | undefined]>([
  ['down', '', 'the stop of vm2 on n2'],
  ['frozen', '10000', 'the stop of vm2 on n2'],
  ['protected', '500', 'the stop of vm2 on n2'],
  ['protected', '10000', undefined],
  ['stopped', '', undefined],
])('a VM that is %s with the score "%s" waits for %s', async ([state, value, expected]) => {
  const cluster = { attributes: [{ node: 'n1', name: 'master-vm1', value }] } as unknown as ClusterStatus;
  const evidence = { resource: 'vm1', cluster, instances: [] };
  expect(await actionInTheWay(evidence, { state, primary: 'n1' }, () => Promise.resolve(PENDING))).toBe(
    expected,
  );
});
