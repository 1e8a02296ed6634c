import { expect, test } from 'vitest';
import { mayRepeatStart } from '../../src/actions/repeat-start.js';
import type { InstanceStatus } from '../../src/pacemaker/cluster-status.js';

function on(node: string, role: string, resource = 'vm1'): InstanceStatus {
  return { resource, node, role, failed: false, managed: true, pending: undefined };
}

test.for([
  ['the file is missing', undefined, [on('n2', 'Promoted')], false],
  ['the file has arrived', 'unchanged', [], true],
  ['the file is being copied', 'changing', [on('n2', 'Unpromoted'), on('n2', 'Promoted', 'vm2')], false],
  ['the guest writes to the shared file', 'changing', [on('n2', 'Promoted')], true],
  ['the failed instance is not stopped yet', 'unchanged', [on('n1', 'Unpromoted')], false],
] as const)('whether n1 repeats its start when %s', ([, arrival, instances, expected]) => {
  expect(mayRepeatStart({ instances }, 'vm1', 'n1', arrival)).toBe(expected);
});
