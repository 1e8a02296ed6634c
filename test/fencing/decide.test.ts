import { expect, test } from 'vitest';
import { decide, type Decision } from '../../src/fencing/decide.js';
import type { Evidence } from '../../src/fencing/evidence.js';
import type { FencingConstraint } from '../../src/pacemaker/fencing-constraint.js';
import type { NodeView } from '../../src/pacemaker/cluster-view.js';
import {
  constraintOfPrimary,
  constraintOf,
  cluster,
  fenced,
  unconfirmed,
  left,
  engine,
  frozen,
  GENERATION,
  ENGINE_ID,
  emptyPeer,
  online,
  OTHER_ENGINE_ID,
  replica,
  stopped,
  third,
  unclear,
} from './evidence.js';

const own = constraintOf('n1', GENERATION + 1);
const request = { through: GENERATION, engine_id: ENGINE_ID };
const asked = { requests: new Map([['n1', request]]) };
const acknowledged = { acks: new Map([['n2', request]]) };
const lostPrimary = cluster({
  nodes: new Map([
    ['n1', unclear],
    ['n2', online],
  ]),
});
const claimed = (peer = online, change = {}) => ({ cluster: cluster({ constraint: own, ...change }, peer) });

const diskless = { engine: engine({ disks_stalled: true }) };
const peerHasCopy = { others: new Map([['n2', { runs: false, has_copy: true, generation: GENERATION }]]) };
const peerIsEmpty = { others: new Map([['n2', emptyPeer]]) };

const kindOf = (evidence: Evidence) => decide(evidence).kind;

test.each<[string, Partial<Evidence>, Decision['kind']]>([
  ['the link has just been lost', { engine: engine({ link_down_ms: 10 }) }, 'wait'],
  ['the link is back', { engine: engine({ connected: true }) }, 'nothing'],
  ['no quorum here', { quorate: false }, 'wait'],
  ['no quorum at the DC', { cluster: cluster({ quorate: false }) }, 'wait'],
  ['the cluster does not respond', { cluster: undefined }, 'wait'],
  ['no DC', { cluster: cluster({ dc: undefined }) }, 'wait'],
  ['no constraint', {}, 'place-constraint'],
  ['the disks are stalled, and the peer has a replica', { ...diskless, ...peerHasCopy }, 'wait'],
  ['the disks are stalled, and the peer has no replica', diskless, 'place-constraint'],
  [
    'the disks are stalled, and the peer is fenced',
    { ...diskless, ...peerHasCopy, cluster: cluster({}, fenced) },
    'place-constraint',
  ],
  ['a malformed constraint', { cluster: cluster({ constraint: null }) }, 'wait'],
  [
    'a peer reports running a later generation',
    { others: new Map([['n2', { runs: true, has_copy: false, generation: GENERATION + 1 }]]) },
    'give-up',
  ],
  [
    'a peer still publishes a stale primary role',
    { others: new Map([['n2', { runs: true, has_copy: false, generation: GENERATION }]]) },
    'place-constraint',
  ],
  ['no resource in the CIB', { cluster: cluster({ target: undefined }) }, 'wait'],
  [
    'own constraint from an earlier generation',
    { cluster: cluster({ constraint: constraintOf('n1', 7) }) },
    'replace-constraint',
  ],
  [
    'own constraint from an earlier engine',
    { cluster: cluster({ constraint: constraintOf('n1', 8, OTHER_ENGINE_ID) }) },
    'replace-constraint',
  ],
  [
    'a stale constraint of the peer',
    { cluster: cluster({ constraint: constraintOf('n2', 7) }) },
    'replace-constraint',
  ],
  [
    'the peer has taken over',
    { cluster: cluster({ constraint: constraintOf('n2', 8, OTHER_ENGINE_ID) }) },
    'give-up',
  ],
  ['own constraint exists', claimed(), 'request-outdate'],
  [
    'an outdate request from an earlier generation',
    { ...claimed(), requests: new Map([['n1', { ...request, through: 6 }]]) },
    'request-outdate',
  ],
  ['the outdate request is pending', { ...claimed(), ...asked }, 'wait'],
  ['the peer acknowledged the request', { ...claimed(), ...asked, ...acknowledged }, 'enter-solo'],
  ['the peer acknowledged, but there is no constraint', { ...asked, ...acknowledged }, 'place-constraint'],
  [
    'the peer acknowledged an earlier generation',
    { ...claimed(), ...asked, acks: new Map([['n2', { ...request, through: 6 }]]) },
    'wait',
  ],
  [
    'the peer acknowledged the request of an earlier engine',
    { ...claimed(), ...asked, acks: new Map([['n2', { ...request, engine_id: OTHER_ENGINE_ID }]]) },
    'wait',
  ],
  ['the peer is fenced', { ...claimed(fenced), ...asked }, 'enter-solo'],
  ['the peer is fenced, but needs a request in case its replica returns', claimed(fenced), 'request-outdate'],
  ['the peer is lost and not fenced yet', { ...claimed(unclear), ...asked }, 'wait'],
  [
    'the peer is fenced in maintenance',
    { ...claimed({ ...fenced, maintenance: true }), ...asked },
    'enter-solo',
  ],
  ['the peer shut down cleanly', { ...claimed(left), ...asked }, 'enter-solo'],
  [
    'the peer left in maintenance',
    { ...claimed({ ...left, maintenance: true, role: 'unpromoted' }), ...asked },
    'wait',
  ],
  ['the peer left without resource history', { ...claimed({ ...left, role: 'unknown' }), ...asked }, 'wait'],
  ['the peer is offline without a fencing record', { ...claimed(unconfirmed), ...asked }, 'wait'],
  [
    'the peer left in maintenance, after a stop',
    { ...claimed({ ...left, maintenance: true, role: 'stopped' }), ...asked },
    'enter-solo',
  ],
  [
    'the peer left during an earlier maintenance and kept its replica',
    { ...claimed({ ...left, role: 'unpromoted' }), ...asked },
    'wait',
  ],
  ['the peer left after a failed stop', { ...claimed({ ...left, role: 'unclear' }), ...asked }, 'wait'],
  ['the peer stopped the resource', { ...claimed(stopped), ...asked, ...peerIsEmpty }, 'enter-solo'],
  ['the peer is stopped, but the query of the attributes failed', { ...claimed(stopped), ...asked }, 'wait'],
  ['a deferred stop has kept the replica', { ...claimed(stopped), ...asked, ...peerHasCopy }, 'wait'],
  [
    'the peer was lost after it stopped the resource',
    { ...claimed({ ...unclear, role: 'stopped' }), ...asked },
    'wait',
  ],
  ['the peer sent an outdate notice', { outdate_notice: GENERATION, ...claimed() }, 'enter-solo'],
  [
    'the peer sent an outdate notice within the grace period',
    { outdate_notice: GENERATION, engine: engine({ link_down_ms: 0 }), cluster: undefined },
    'enter-solo',
  ],
  [
    'the outdate notice is from an earlier generation',
    { outdate_notice: GENERATION - 1, ...claimed(), ...asked },
    'wait',
  ],
  [
    'state.json is not writable',
    {
      ...claimed(fenced),
      ...asked,
      durable: { generation: 7, owner: 'n1', outdated_through: 0, writable: false },
    },
    'wait',
  ],
  [
    'state.json is not writable, and no request was sent yet',
    { durable: { generation: 7, owner: 'n1', outdated_through: 0, writable: false } },
    'wait',
  ],
  [
    'the replica holder is unknown, and all peers are down',
    { ...claimed(fenced), ...asked, holder: undefined },
    'enter-solo',
  ],
  [
    'the replica holder is unknown, and one peer is not confirmed down',
    { ...claimed(fenced), holder: undefined, peers: ['n2', 'n3'], ...asked },
    'wait',
  ],
  [
    'allow_unfenced treats an offline peer as down',
    { ...claimed(unclear, { fencing: false }), ...asked, allow_unfenced: true },
    'enter-solo',
  ],
])('frozen, %s', (_, change, kind) => {
  expect(kindOf(frozen(change))).toBe(kind);
});

test.each([
  ['is turned off', { fencing: false }],
  ['leaves hosts running', { non_power_agent: 'fence_scsi' }],
])('if fencing %s, only an online peer or an outdate notice permits running unprotected', (_, off) => {
  const next = (peer: NodeView, change: Partial<Evidence> = {}) =>
    decide(frozen({ ...claimed(peer, off), ...asked, ...change }));
  expect(next(online, acknowledged)).toMatchObject({ kind: 'enter-solo', proof: 'said' });
  expect(next(unclear, { outdate_notice: GENERATION })).toMatchObject({
    kind: 'enter-solo',
    proof: 'farewell',
  });
  expect(next(stopped, peerIsEmpty)).toMatchObject({ kind: 'enter-solo', proof: 'stopped' });
  for (const peer of [fenced, left, unclear]) {
    const reason = expect.stringMatching(
      /^n2 is neither outdated .*, and (fencing is|fence_scsi does not power)/,
    ) as string;
    expect(next(peer)).toEqual({ kind: 'wait', reason });
  }
});

test.each<[string, Partial<Evidence>, Partial<Record<string, unknown>>]>([
  ['online', { cluster: cluster() }, { kind: 'acknowledge-outdate', last_copy: true }],
  ['in an unknown state', { cluster: undefined }, { kind: 'acknowledge-outdate', last_copy: true }],
  ['about to be fenced', { cluster: lostPrimary }, { kind: 'wait' }],
  [
    'about to be fenced, and has started a later generation',
    {
      cluster: lostPrimary,
      others: new Map([['n1', { runs: true, has_copy: false, generation: GENERATION + 1 }]]),
    },
    { kind: 'acknowledge-outdate', last_copy: false },
  ],
  [
    'about to be fenced, and there is no complete replica here',
    { cluster: lostPrimary, engine: engine({ role: 'secondary', state: 'empty' }) },
    { kind: 'acknowledge-outdate', last_copy: false },
  ],
])('last-copy check when the requester is %s', (_, change, decision) => {
  expect(decide(replica({ ...asked, ...change }))).toMatchObject(decision);
});

test('the constraint and enter-solo use a generation above all used ones', () => {
  const durable = { generation: 9, owner: 'n1', outdated_through: 0, writable: true };
  expect(decide(frozen({ durable }))).toMatchObject({ constraint: { generation: 10 } });
  const constraint = constraintOf('n1', 10);
  expect(decide(frozen({ ...asked, durable, cluster: cluster({ constraint }, fenced) }))).toEqual({
    kind: 'enter-solo',
    generation: 10,
    proof: 'fenced',
  });
});

const protectedEngine = engine({ state: 'protected', connected: true, link_down_ms: 0 });
const off = { gives_up_replica: true };
const silent = (peer: NodeView, change = {}) => ({
  engine: { ...protectedEngine, silent: true },
  cluster: cluster(change, peer),
});
test.each<[string, Partial<Evidence>, Decision['kind']]>([
  ['nothing is stale', {}, 'nothing'],
  ['a stale outdate request', asked, 'withdraw-request'],
  [
    'the constraint of this generation',
    { cluster: cluster({ constraint: constraintOf('n1', GENERATION) }) },
    'remove-constraint',
  ],
  [
    'an older constraint of the peer',
    { cluster: cluster({ constraint: constraintOf('n2', 3) }) },
    'remove-constraint',
  ],
  [
    'an unused constraint after the link recovered',
    { cluster: cluster({ constraint: own }) },
    'remove-constraint',
  ],
  [
    'a later constraint of an earlier local engine whose state is lost',
    { cluster: cluster({ constraint: constraintOf('n1', 9, OTHER_ENGINE_ID) }) },
    'remove-constraint',
  ],
  ['a later constraint of the peer', { cluster: cluster({ constraint: constraintOf('n2', 9) }) }, 'nothing'],
  ['no quorum', { quorate: false, cluster: cluster({ constraint: own }) }, 'nothing'],
  ['the peer is unresponsive but online', silent(online), 'wait'],
  ['the peer is unresponsive and lost, but not fenced', silent(unclear), 'wait'],
  ['the peer is unresponsive and fenced', silent(fenced), 'place-constraint'],
  [
    'the peer is unresponsive and fenced, and the constraint exists',
    { ...asked, ...silent(fenced, { constraint: own }) },
    'enter-solo',
  ],
  ['the peer is recorded as fenced but responds', { cluster: cluster({}, fenced) }, 'nothing'],
  ['protect=false', off, 'place-constraint'],
  ['protect=false, with the constraint', { ...off, ...claimed() }, 'request-outdate'],
  ['protect=false, with the request', { ...off, ...claimed(), ...asked }, 'close-link'],
  ['protect=false, with an old answer', { ...off, ...claimed(), ...asked, ...acknowledged }, 'close-link'],
  [
    'protect=false, with a stale constraint',
    { ...off, cluster: cluster({ constraint: constraintOf('n2', 3) }) },
    'remove-constraint',
  ],
  ['protect=false, without quorum', { ...off, quorate: false }, 'nothing'],
  ['protect=false, without a DC', { ...off, cluster: undefined }, 'nothing'],
  [
    'protect=false, while the disks are stalled',
    { ...off, engine: { ...protectedEngine, disks_stalled: true } },
    'nothing',
  ],
])('protected, %s', (_, change, kind) => {
  expect(kindOf(frozen({ engine: protectedEngine, ...change }))).toBe(kind);
});

test('a guest power-off withdraws the outdate request', () => {
  const ended = { engine: engine({ state: 'ended' }) };
  expect(kindOf(frozen({ ...ended, ...asked }))).toBe('withdraw-request');
  expect(kindOf(frozen(ended))).toBe('nothing');
});

test('the constraint and the request remain until the first checkpoint of a generation', () => {
  for (const state of ['solo', 'syncing'] as const) {
    const evidence = frozen({
      ...asked,
      engine: engine({ state }),
      cluster: cluster({ constraint: constraintOf('n1', 7) }),
    });
    expect(kindOf(evidence)).toBe('nothing');
  }
});

test('a frozen primary reports why the CIB is unavailable', () => {
  const cluster_error = 'cibadmin failed: Connection refused';
  expect(decide(frozen({ cluster: undefined, cluster_error }))).toEqual({
    kind: 'wait',
    reason: cluster_error,
  });
});

const endedAfterConstraint = (generation: number, runs = false, state_lost = false): Partial<Evidence> => ({
  ...constraintOfPrimary(8, online),
  others: new Map([['n1', { runs, has_copy: false, generation, state_lost }]]),
});

/** The primary ran unprotected and was then fenced. The local replica is outdated. */
const orphaned: Partial<Evidence> = {
  ...constraintOfPrimary(9),
  engine: engine({ role: 'secondary', state: 'empty' }),
  others: new Map(),
  boot_elsewhere: true,
};

test.each<[string, Partial<Evidence>, Decision['kind']]>([
  ['no outdate request', {}, 'nothing'],
  ['a request with the link down', asked, 'acknowledge-outdate'],
  [
    'a request with the link up',
    { ...asked, engine: engine({ role: 'secondary', state: 'in-sync', connected: true }) },
    'nothing',
  ],
  [
    'a request during the initial sync',
    { ...asked, engine: engine({ role: 'secondary', state: 'receiving', connected: true }) },
    'acknowledge-outdate',
  ],
  [
    'a request and a stale request of a third node',
    {
      peers: ['n3', 'n1'],
      requests: new Map([
        ['n3', { ...request, through: GENERATION - 1 }],
        ['n1', request],
      ]),
    },
    'acknowledge-outdate',
  ],
  ['a request while the engine is dead', { ...asked, engine: undefined }, 'acknowledge-outdate'],
  ['a request that is already acknowledged', { ...asked, acks: new Map([['n2', request]]) }, 'nothing'],
  [
    'a request while state.json is not writable',
    { ...asked, durable: { generation: 7, owner: 'n1', outdated_through: 0, writable: false } },
    'wait',
  ],
  ['the primary was fenced after it created its constraint', constraintOfPrimary(), 'take-over-constraint'],
  ['an orphaned constraint with boot_elsewhere', orphaned, 'remove-constraint'],
  ['an orphaned constraint without boot_elsewhere', { ...orphaned, boot_elsewhere: false }, 'nothing'],
  [
    'an orphaned constraint whose owner is not fenced',
    { ...orphaned, ...constraintOfPrimary(9, unclear) },
    'nothing',
  ],
  [
    'an orphaned constraint, and a third node has a replica',
    { ...orphaned, ...third({ runs: false, has_copy: true, generation: 9 }) },
    'nothing',
  ],
  [
    'an orphaned constraint, and a third node reports no replica',
    { ...orphaned, ...third(emptyPeer) },
    'remove-constraint',
  ],
  [
    'an orphaned constraint, and the state of a third node is unknown',
    { ...orphaned, ...third(undefined) },
    'nothing',
  ],
  ['the constraint owner is online', { ...constraintOfPrimary(8, online), others: new Map() }, 'nothing'],
  ['the constraint owner is lost', constraintOfPrimary(8, unclear), 'nothing'],
  ['the constraint is more than one generation ahead', constraintOfPrimary(9), 'nothing'],
  [
    'the local replica is outdated',
    {
      ...constraintOfPrimary(),
      durable: { generation: 7, owner: 'n1', outdated_through: 7, writable: true },
    },
    'nothing',
  ],
  [
    'the replica is not complete',
    { ...constraintOfPrimary(), engine: engine({ role: 'secondary', state: 'receiving' }) },
    'nothing',
  ],
  [
    'the constraint owner left in maintenance',
    constraintOfPrimary(8, { ...left, role: 'promoted' }),
    'nothing',
  ],
  [
    'the constraint owner is offline without a fencing record',
    constraintOfPrimary(8, unconfirmed),
    'nothing',
  ],
  ['no quorum', { ...constraintOfPrimary(), quorate: false }, 'nothing'],
  ['the constraint owner stopped before it ran unprotected', endedAfterConstraint(7), 'remove-constraint'],
  ['the constraint owner stopped after it ran unprotected', endedAfterConstraint(8), 'nothing'],
  ['the constraint owner lost its state', endedAfterConstraint(0, false, true), 'nothing'],
  [
    'the constraint owner reports a running guest despite its history',
    endedAfterConstraint(7, true),
    'nothing',
  ],
  [
    'a request for an earlier generation',
    { requests: new Map([['n1', { ...request, through: GENERATION - 1 }]]) },
    'nothing',
  ],
  [
    'a request from the switchover source',
    { ...asked, engine: engine({ role: 'secondary', state: 'handed-over' }) },
    'nothing',
  ],
  ['its own request from when it was primary', { requests: new Map([['n2', request]]) }, 'withdraw-request'],
])('secondary, %s', (_, change, kind) => {
  expect(kindOf(replica(change))).toBe(kind);
});

test('an unused constraint is removed unless its owner may be about to boot the guest', () => {
  const idle = engine({ role: 'secondary', state: 'empty' });
  const decideWith = (
    constraint: FencingConstraint,
    role: NodeView['role'],
    promoting = false,
    state_lost = false,
  ) => {
    const nodes = new Map<string, NodeView>([
      ['n1', { ...online, role }],
      ['n2', { ...online, role }],
    ]);
    const others = new Map([['n2', { runs: false, has_copy: false, generation: GENERATION }]]);
    const durable = { generation: GENERATION, owner: 'n1', outdated_through: 0, writable: true, state_lost };
    return decide(
      frozen({ engine: idle, durable, others, promoting, cluster: cluster({ constraint, nodes }) }),
    ).kind;
  };
  expect(decideWith(constraintOf('n1', GENERATION + 1), 'unpromoted')).toBe('remove-constraint');
  expect(decideWith(constraintOf('n1', GENERATION + 1), 'unpromoted', true)).toBe('nothing');
  expect(decideWith(constraintOf('n1', GENERATION + 1), 'unpromoted', false, true)).toBe('nothing');
  expect(decideWith(constraintOf('n2', GENERATION + 1), 'unpromoted')).toBe('nothing');
  expect(decideWith(constraintOf('n2', GENERATION + 1), 'stopped')).toBe('remove-constraint');
});
