import { expect, test } from 'vitest';
import { examineClocks, type ClockEvidence } from '../../src/doctor/examine-clocks.js';

function vm(primary: string, secondary: string, offsets: Record<string, string>): ClockEvidence {
  const nodes = [
    { node: primary, role: 'primary', status: 'primary, protected', last_failure: null },
    { node: secondary, role: 'secondary', status: 'in sync', last_failure: null },
  ] as const;
  return { primary, nodes, offsets: new Map(Object.entries(offsets)) };
}

test('each pair of nodes is reported once', () => {
  const vms = [vm('n1', 'n2', { n2: '90' }), vm('n2', 'n1', { n1: '-90' }), vm('n1', 'n3', { n3: '7' })];
  expect(examineClocks(vms).map(({ says }) => says.split(':')[0])).toEqual([
    'the clock of n1 is 90 s behind that of n2',
    'the clock of n3 is 7 s ahead of that of n1',
  ]);
});

test('only the value of a running secondary counts', () => {
  expect(examineClocks([vm('n1', 'n2', { n1: '90', n3: '90' })])).toEqual([]);
});
