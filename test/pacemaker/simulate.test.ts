import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { withBannedScore } from '../../src/pacemaker/simulate.js';

const CIB = readFileSync(new URL('../fixtures/cib/protected.xml', import.meta.url), 'utf8');

test.for([
  ['n1', '10000'],
  ['n2', '1000'],
] as const)('a ban of %s changes only its own score', ([node, score]) => {
  const banned = CIB.replace(`name="master-vm1" value="${score}"`, 'name="master-vm1" value="-INFINITY"');
  expect(banned).not.toBe(CIB);
  expect(withBannedScore(CIB, 'vm1', node)).toBe(banned);
});

test('a ban does not match a part of a name', () => {
  expect([withBannedScore(CIB, 'vm', 'n1'), withBannedScore(CIB, 'vm1', 'n')]).toEqual([CIB, CIB]);
});
