import { expect, test } from 'vitest';
import { diskOwnedBy, type Claimant } from '../../src/ownership/decide-owner.js';

const disk = { name: '/srv/a.img', read_only: false, keys: ['a'] };
const used = (used_ms: number, name = disk.name) => ({
  claimed: [{ ...disk, name, used_ms }],
  has_run: true,
});
const vm = (position: number, change: Partial<Claimant>): Claimant => ({
  position,
  configured: [disk],
  held: [],
  claimed: [],
  has_run: false,
  ...change,
});

test.each<[string, Claimant, Claimant]>([
  ['the older of two new resources', vm(0, {}), vm(1, {})],
  ['the VM that has used it', vm(1, used(5)), vm(0, {})],
  ['the VM that has used it last', vm(1, used(6)), vm(0, used(5))],
  [
    'its user, although the other VM has run later on another disk',
    vm(1, used(5)),
    vm(0, used(6, '/srv/b.img')),
  ],
  ['a VM that has run under release 0.5.0', vm(1, { has_run: true }), vm(0, {})],
  [
    'a live guest whose domain XML no longer names it',
    vm(1, { held: [disk], configured: [] }),
    vm(0, used(5)),
  ],
])('a disk belongs to %s', (_, owner, other) => {
  expect([diskOwnedBy(owner, other), diskOwnedBy(other, owner)]).toEqual([disk, undefined]);
});

test('a stopped VM gives up a disk that its domain XML no longer names', () => {
  expect(diskOwnedBy(vm(0, { ...used(5), configured: [] }), vm(1, {}))).toBeUndefined();
});
