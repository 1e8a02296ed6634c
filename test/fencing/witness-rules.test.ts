import { expect, test } from 'vitest';
import { decide } from '../../src/fencing/decide.js';
import type { Evidence, WitnessEvidence } from '../../src/fencing/evidence.js';
import { clearColdStart, clearHotPromotion, isStillBlocked } from '../../src/fencing/promotion/clearance.js';
import { mayContinueEarly } from '../../src/fencing/witness-rules.js';
import type { NodeView } from '../../src/pacemaker/cluster-view.js';
import {
  cluster,
  constraintOf,
  constraintOfPrimary,
  emptyPeer,
  engine,
  ENGINE_ID,
  fenced,
  frozen,
  GENERATION,
  online,
  replica,
  unclear,
} from './evidence.js';

const lost: NodeView = { ...unclear, awaits_fencing: true };
const armed = (peer: string, change: Partial<WitnessEvidence> = {}) => ({
  witness: { peer, is_armed: true, waits_for_fencing: false, ...change },
});
const primaryIs = (view: NodeView, change = {}) =>
  constraintOfPrimary(8, view, { constraint: undefined, ...change });
const secondary = (change = {}) => engine({ role: 'secondary', state: 'in-sync', ...change });
const withPrimary = (role: NodeView['role'], link: object) => ({
  ...primaryIs({ ...online, role }),
  holder: 'n1',
  engine: secondary(link),
});
const later = (node: string, change = {}) => ({
  others: new Map([[node, { ...emptyPeer, generation: GENERATION + 1, ...change }]]),
});

test('the grant replaces the fencing of a lost primary, whose attributes may still be visible', () => {
  const others = new Map([['n1', { ...emptyPeer, runs: true }]]);
  expect(clearHotPromotion(replica({ ...armed('n1'), ...primaryIs(lost), others }), 'vm1')).toEqual({
    ...{ kind: 'allow', generation: GENERATION + 1, unfenced: 'n1' },
  });
});

test.each<[string, Partial<Evidence>]>([
  ['without a witness', { witness: undefined }],
  ['if the pair is not armed', armed('n1', { is_armed: false })],
  ['with a shared disk', armed('n1', { waits_for_fencing: true })],
  ['without quorum', { quorate: false }],
  ['while the primary joins', primaryIs(unclear)],
  ['if fencing does not cut the power', primaryIs(lost, { non_power_agent: 'fence_scsi' })],
  ['during a switchover', { engine: secondary({ role_reversal: true }) }],
  [
    'even after the fencing, if the grant is refused',
    { ...armed('n1', { refusal: 'no' }), ...primaryIs(fenced) },
  ],
])('a promotion waits %s', (_, change) => {
  const clearance = clearHotPromotion(replica({ ...armed('n1'), ...primaryIs(lost), ...change }), 'vm1');
  expect(clearance.kind).not.toBe('allow');
});

test('an interrupted promotion can be repeated, although it has marked the generation outdated', () => {
  const durable = { generation: GENERATION + 1, owner: 'n2', outdated_through: GENERATION, writable: true };
  expect(clearHotPromotion(replica({ ...armed('n1'), durable }), 'vm1').kind).toBe('allow');
  // The peer's consent has released this node since.
  expect(clearHotPromotion(replica({ durable }), 'vm1').kind).toBe('allow');
  expect(
    clearHotPromotion(replica({ ...armed('n1'), durable: { ...durable, owner: 'n1' } }), 'vm1').kind,
  ).toBe('refuse');
});

test('a cold start waits for the fencing of a lost node', () => {
  const boot = (view: NodeView) =>
    clearColdStart(replica({ engine: secondary({ state: 'empty' }), ...primaryIs(view) }), 'vm1', 8).kind;
  expect([lost, fenced, unclear].map(boot)).toEqual(['retry', 'place-constraint', 'place-constraint']);
});

test.each<[string, Partial<Evidence>, boolean]>([
  ['its link is lost', {}, true],
  ['its link is silent', { engine: engine({ state: 'protected', connected: true, silent: true }) }, true],
  ['its link works', { engine: engine({ state: 'protected', connected: true }) }, false],
  ['it is not armed', armed('n2', { is_armed: false }), false],
  ['its disks hang', { engine: engine({ disks_stalled: true }) }, false],
  ['it cannot write state.json', { durable: { ...frozen().durable, writable: false } }, false],
])('whether a primary asks for the grant if %s', (_, change, expected) => {
  expect(mayContinueEarly(frozen({ ...armed('n2'), ...change }))).toBe(expected);
});

test('a fenced secondary is no proof while the grant is refused', () => {
  const evidence = frozen({
    cluster: cluster({ constraint: constraintOf('n1', GENERATION + 1) }, fenced),
    requests: new Map([['n1', { through: GENERATION, engine_id: ENGINE_ID }]]),
  });
  expect(decide({ ...evidence, ...armed('n2') }).kind).toBe('enter-solo');
  expect(decide({ ...evidence, ...armed('n2', { refusal: 'no' }) })).toEqual({ kind: 'wait', reason: 'no' });
});

test('a bound node gives up its copy when the peer has started a later generation', () => {
  expect(decide(frozen({ ...armed('n2'), ...later('n2') })).kind).toBe('give-up');
  const stale = replica({ ...armed('n1'), ...later('n1') });
  expect(decide(stale)).toEqual({ kind: 'discard-replica', through: GENERATION, successor: 'n1' });
  expect(clearHotPromotion(stale, 'vm1').kind).toBe('refuse');
});

test.each<[string, Partial<Evidence>]>([
  ['it is connected', { engine: secondary({ connected: true }) }],
  ['it is a switchover target', { engine: secondary({ role_reversal: true }) }],
  ['the peer has only prepared that generation', later('n1', { has_copy: true })],
])('a secondary keeps its replica if %s', (_, change) => {
  expect(decide(replica({ ...armed('n1'), ...later('n1'), ...change })).kind).toBe('nothing');
});

test.each<[string, Partial<Evidence>, boolean]>([
  ['the primary is not fenced', { witness: undefined }, true],
  ['the witness still hears the primary', armed('n1', { hears_peer: true }), true],
  ['the grant is refused', { ...armed('n1', { refusal: 'no' }), ...primaryIs(fenced) }, true],
  ['the cluster does not answer', { cluster: undefined }, true],
  ['the grant is possible', {}, false],
  ['the primary is fenced', { witness: undefined, ...primaryIs(fenced) }, false],
  ['the primary has rejoined', primaryIs({ ...unclear, membership: 'online', role: 'promoted' }), false],
  ['the primary awaits its promote', withPrimary('unpromoted', { connected: true }), true],
  ['the primary has got its promote', withPrimary('promoted', { connected: true }), false],
  ['the primary has failed before its promote', withPrimary('unpromoted', { connected: false }), false],
  [
    'the primary hangs before its promote',
    withPrimary('unpromoted', { connected: true, silent: true }),
    false,
  ],
])('whether a postponed promotion stays blocked if %s', (_, change, expected) => {
  expect(isStillBlocked(replica({ ...armed('n1'), ...primaryIs(lost), ...change }), 'vm1')).toBe(expected);
});

const nodes = (n1: NodeView, n2: NodeView) => ({
  cluster: { ...cluster(), nodes: new Map(Object.entries({ n1, n2 })) },
});
const linkLost = (change: Partial<Evidence> = {}) =>
  frozen({
    ...{ ...armed('n2'), ...nodes(online, online), is_silence_mutual: true },
    engine: engine({ state: 'protected', connected: true, silent: true }),
    ...change,
  });

test('an armed primary continues with the grant if both nodes report a silent link', () => {
  expect(decide(linkLost())).toEqual({ kind: 'enter-solo', generation: GENERATION + 1, proof: 'link' });
});

test.each<[string, Partial<Evidence>]>([
  ['the secondary reports no silence', { is_silence_mutual: false }],
  ['the pair is not armed', armed('n2', { is_armed: false })],
  ['the witness would refuse', armed('n2', { refusal: 'no' })],
  ['the primary may be fenced', nodes(unclear, online)],
  ['the secondary has left the membership', nodes(online, lost)],
  ['the node has no quorum', { quorate: false }],
  ['the DC does not answer', { cluster: undefined }],
  [
    'its disks are unresponsive',
    { engine: engine({ state: 'protected', silent: true, disks_stalled: true }) },
  ],
])('a primary with a silent link waits if %s', (_, change) => {
  expect(decide(linkLost(change)).kind).toBe('wait');
});
