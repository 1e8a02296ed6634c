import { expect, test } from 'vitest';
import { decideArming, type ArmingEvidence, type PairEngine } from '../../src/fencing/arming.js';
import type { NodeState } from '../../src/state/attribute.js';
import type { ArmingState } from '../../src/state/witness-attribute.js';

type Stage = ArmingState['stage'];
type Side = 'primary' | 'secondary';

const OTHER = { primary: 'secondary', secondary: 'primary' } as const;

function engineOf(
  side: Side,
  change: Partial<PairEngine> = {},
  peer: Partial<PairEngine['peer']> = {},
): PairEngine {
  return {
    ...{ engine_id: side, state: side === 'primary' ? 'protected' : 'in-sync', generation: 7, ...change },
    peer: {
      connected: true,
      silent: false,
      silence_ms: 0,
      node: 'n2',
      engine_id: OTHER[side],
      connections: 1,
      ...peer,
    },
  };
}

const published = (side: Side, stage: Stage, change: Partial<ArmingState> = {}): ArmingState => ({
  ...{ ticket: 'a', generation: 7, stage, host: 'n3', peer: 'n2', peer_engine_id: OTHER[side], ...change },
});
const nodeState = (role: NodeState['role'], generation = 7): NodeState => ({
  generation,
  owner: 'n1',
  sync: 'protected',
  role,
});

/** The step of `side` in a healthy pair. */
function step(
  side: Side,
  own: Stage | undefined,
  theirs: Stage | undefined,
  change: Partial<ArmingEvidence> = {},
) {
  const decision = decideArming({
    own: own && { ...published(side, own), side, connections: 1 },
    theirs: theirs && published(OTHER[side], theirs),
    peer_state: nodeState(side === 'primary' ? 'replica' : 'primary'),
    ...{ engine: engineOf(side), generation: 7, has_trouble: false, witness_hears_peer: true, ...change },
  });
  return decision.kind === 'advance' ? decision.stage : decision.kind;
}

test('a node arms only after its peer is bound', () => {
  expect(step('primary', undefined, undefined)).toBe('offer');
  expect(step('primary', 'offered', undefined)).toBe('nothing');
  expect(step('secondary', undefined, 'offered')).toBe('bind');
  expect(step('secondary', 'bound', 'offered')).toBe('nothing');
  expect(step('primary', 'offered', 'bound', { witness_hears_peer: false })).toBe('nothing');
  expect(step('primary', 'offered', 'bound', { peer_state: nodeState('secondary') })).toBe('nothing');
  expect(step('primary', 'offered', 'bound')).toBe('armed');
  expect(step('secondary', 'bound', 'armed')).toBe('armed');
});

test.each<[string, Partial<ArmingState>]>([
  ['another engine', { peer_engine_id: 'earlier' }],
  ['another generation', { generation: 6 }],
  ['a pair that is already armed', { stage: 'armed' }],
])('a secondary ignores the ticket of %s', (_, change) => {
  expect(step('secondary', undefined, undefined, { theirs: published('primary', 'offered', change) })).toBe(
    'nothing',
  );
});

test('a secondary never binds itself to a ticket twice', () => {
  expect(step('secondary', 'released', 'offered')).toBe('nothing');
});

test('a primary that never armed needs no consent', () => {
  expect(step('primary', 'offered', undefined, { has_trouble: true })).toBe('released');
});

test.each(['primary', 'secondary'] as const)('the %s retires by itself, but stays bound', (side) => {
  expect(step(side, 'armed', 'armed', { has_trouble: true })).toBe('retired');
  expect(step(side, 'armed', 'armed', { engine: engineOf(side, {}, { connections: 2 }) })).toBe('retired');
  for (const theirs of ['armed', undefined] as const)
    expect(step(side, 'retired', theirs, { has_trouble: true, peer_state: undefined })).toBe('nothing');
});

test.each(['primary', 'secondary'] as const)(
  'the %s is released only by a peer in its own generation',
  (side) => {
    const after = (change: Partial<ArmingEvidence>) => step(side, 'retired', undefined, change);
    for (const [generation, expected] of [
      [7, 'released'],
      [8, 'nothing'],
    ] as const) {
      expect(after({ theirs: published(OTHER[side], 'retired', { generation }) })).toBe(expected);
      expect(after({ theirs: published(OTHER[side], 'offered', { generation, ticket: 'b' }) })).toBe(
        expected,
      );
      expect(after({ peer_state: nodeState('stopped', generation) })).toBe(expected);
    }
    // A reinstalled peer may have used the grant.
    expect(after({ peer_state: nodeState('secondary', 0) })).toBe('nothing');
  },
);

test('a primary is released once another engine has acknowledged a new replica', () => {
  const replaced = { engine_id: 'new', connections: 2 };
  expect(
    step('primary', 'retired', undefined, { engine: engineOf('primary', { state: 'frozen' }, replaced) }),
  ).toBe('nothing');
  expect(step('primary', 'retired', undefined, { engine: engineOf('primary', {}, replaced) })).toBe(
    'released',
  );
});

test('a node that has started a later generation never publishes its consent', () => {
  expect(step('secondary', 'armed', 'armed', { engine: undefined })).toBe('released');
  expect(step('secondary', 'armed', 'armed', { engine: undefined, generation: 8 })).toBe('forget');
  expect(
    step('primary', 'armed', 'retired', { engine: engineOf('primary', { state: 'solo', generation: 8 }) }),
  ).toBe('forget');
});

test('a node whose promotion was interrupted gives no consent while its peer has the guest', () => {
  const interrupted = { generation: 8, has_trouble: true };
  expect(step('secondary', 'armed', 'retired', interrupted)).toBe('nothing');
  expect(step('secondary', 'armed', undefined, { ...interrupted, peer_state: nodeState('stopped') })).toBe(
    'released',
  );
});
