import { expect, test } from 'vitest';
import { examineTimeoutsForSize } from '../../src/doctor/examine-operations.js';
import { advice } from '../../src/pacemaker/metadata.js';
import type { ResourceSettings } from '../../src/pacemaker/resource-settings.js';

/** The operations that `pcs resource create` copies from the metadata. */
function created(start = '90s'): ResourceSettings {
  const operations = advice.map(({ name, timeout }) => ({
    id: `vm1-${name}`,
    name,
    timeout: name === 'start' ? start : timeout,
  }));
  return { id: 'vm1', operations, operationDefault: () => undefined } as unknown as ResourceSettings;
}

const remedies = (vm: ResourceSettings, gib: number) =>
  examineTimeoutsForSize(vm, gib * 1024).map(({ remedy }) => remedy);

test('the default timeouts suit a guest of 64 GiB', () => {
  expect(remedies(created(), 64)).toEqual([]);
});

test('a larger guest gets a command for each timeout that is too short', () => {
  expect(remedies(created(), 128)).toEqual([
    'pcs resource op remove vm1-start; pcs resource op add vm1 start timeout=148s',
  ]);
  expect(remedies(created(), 1024)).toHaveLength(4);
});

test.for(['148s', '148', '3min'])('a start timeout of %s satisfies the check', (timeout) => {
  expect(remedies(created(timeout), 128)).toEqual([]);
});
