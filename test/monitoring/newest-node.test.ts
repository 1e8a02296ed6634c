import { expect, test } from 'vitest';
import { newestNode } from '../../src/monitoring/newest-node.js';
import { parseNodeState } from '../../src/state/attribute.js';

test.for([
  ['the guest shut down without a replica', '5:n1:clean:stopped', '3:n1:outdated:stopped', 'n1'],
  ['the guest moved before it shut down', '4:n2:outdated:stopped', '5:n2:clean:stopped', 'n2'],
  ['the guest was killed without a replica', '5:n1:solo:stopped', '0:-:none:stopped', 'n1'],
  ['a protected guest powered itself off', '5:n1:clean:stopped', '5:n1:clean:stopped', 'n1'],
  ['an earlier owner has not seen the last boot', '3:n1:clean:stopped', '5:n2:clean:stopped', 'n2'],
  ['a node is absent', '5:n1:clean:stopped', undefined, undefined],
  ['a node has lost its records', '5:n1:clean:stopped', '0:-:unknown:stopped', undefined],
  ['a node has not stopped yet', '5:n1:clean:stopped', '3:n1:outdated:secondary', undefined],
  ['both nodes claim the generation', '5:n1:solo:stopped', '5:n2:solo:stopped', undefined],
  ['both nodes failed while protected', '5:n1:protected:stopped', '5:n1:protected:stopped', undefined],
  ['the guest has never run', '0:-:none:stopped', '0:-:none:stopped', undefined],
] as const)('the newest node if %s', ([, n1, n2, expected]) => {
  const states = new Map([
    ['n1', parseNodeState(n1)],
    ['n2', parseNodeState(n2)],
  ]);
  expect(newestNode(states)).toBe(expected);
});
