import { expect, test } from 'vitest';
import { parseCib } from '../../../src/pacemaker/cib.js';
import { formatConstraint } from '../../../src/pacemaker/fencing-constraint.js';
import { nodeAwaitingPromotion } from '../../../src/pacemaker/workarounds/pending-failover.js';
import { failoverCib, type FailoverOptions } from '../../fixtures/failover-cib.js';

const location = (attributes: string, rules = '') => ({
  constraints: `<rsc_location id="prefer" ${attributes}>${rules}</rsc_location>`,
});
const claim = { owner: 'n3', generation: 2, engine_id: '0d6c2a54-88c3-4a5e-9e5a-3d1f0c2b7a11' };

test.each<[string, FailoverOptions]>([
  ['the primary is fenced', {}],
  ['its host has a health warning', { score: '100' }],
  ['the fencing constraint exists', { constraints: formatConstraint('vm1', 'vm1-clone', claim) }],
  ['the failed node is preferred', location('rsc="vm1-clone" role="Promoted" node="n3" score="50"')],
  ['the spare node is preferred for any role', location('rsc="vm1-clone" node="n1" score="50"')],
  ['it is preferred for another VM', location('rsc="vm2-clone" role="Promoted" node="n1" score="50"')],
])('the replica awaits its promotion if %s', (_, options) => {
  expect(nodeAwaitingPromotion(parseCib(failoverCib(options)), 'vm1', 'n1')).toBe('n2');
});

test.each<[string, FailoverOptions]>([
  ['all nodes are online', { isPrimaryOnline: true }],
  ['the other instance is promoted', { operation: 'promote', score: '10000' }],
  ['the other instance is stopped', { operation: 'stop' }],
  ['the other instance could only cold-start', { score: '10' }],
  ['the other instance is banned', { score: '-INFINITY' }],
  ['the spare node is preferred', location('rsc="vm1-clone" role="Promoted" node="n1" score="INFINITY"')],
  ['a rule may prefer it', location('rsc="vm1-clone"', '<rule role="Master" score="INFINITY"/>')],
  ['a pattern may prefer it', location('rsc-pattern="vm.*" role="Promoted" node="n1" score="INFINITY"')],
])('no replica awaits its promotion if %s', (_, options) => {
  expect(nodeAwaitingPromotion(parseCib(failoverCib(options)), 'vm1', 'n1')).toBeUndefined();
});

test('a node does not wait for itself', () => {
  expect(nodeAwaitingPromotion(parseCib(failoverCib()), 'vm1', 'n2')).toBeUndefined();
});
