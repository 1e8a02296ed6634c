import { expect, test } from 'vitest';
import { NODE_ATTRIBUTES } from '../../../src/common/node-attributes.js';
import type { EngineState, EngineStatus } from '../../../src/engine/messages.js';
import { initialState } from '../../../src/state/durable-state.js';
import { desiredAttributes } from '../../../src/supervisor/model/desired.js';
import { initialModel, type Model, type Observation } from '../../../src/supervisor/model/model.js';

function model(
  state: EngineState | undefined,
  change: Partial<Model> = {},
  seen: Partial<Observation> = {},
): Model {
  const role = state === 'protected' || state === 'solo' ? 'primary' : 'secondary';
  const engine = state && ({ role, state, generation: 3, half_copies: false } as EngineStatus);
  const observation: Observation = {
    ...{ me: 'n1', engine, peer_disks: new Map(), state_writable: true, has_copies: true },
    durable: { ...initialState('uuid'), generation: 3, owner: 'n2', sync: 'protected' },
    ...{ links: undefined, may_run: false, is_cib_held: false, ...seen },
  };
  return { ...initialModel(0), phase: 'running', observation, ...change };
}

const HOLD = { cib_held_until: 2 };

test.for<[string, Model, string | null | undefined, string?]>([
  ['a start', initialModel(0), undefined],
  ['a failure before state.json is loaded', { ...initialModel(0), phase: 'lost' }, null],
  ['a primary', model('protected'), '10000'],
  ['a replica', model('in-sync'), '1000'],
  ['a primary with a host warning', model('protected', { host_warning: 'too hot' }), '500'],
  ['a replica that lacks a disk', model('in-sync', {}, { host_trouble: true }), '100'],
  ['a replica that cannot write its state', model('in-sync', {}, { state_writable: false }), '-INFINITY'],
  ['a replica without the network', model('in-sync', {}, { network: 'refuse' }), '-INFINITY'],
  ['a blocked promotion', model('in-sync', { blocked_at: 0 }), '-INFINITY'],
  ['an only copy under a constraint', model('solo', { top_score_need: 'precaution' }), '1000000'],
  ['a switchover', model('protected', { is_score_dropped: true }), null],
  ['a lost engine', model(undefined, { phase: 'lost', ...HOLD }), null],
  [
    'a lost engine under a constraint',
    model(undefined, { phase: 'lost', top_score_need: 'urgent' }),
    '-INFINITY',
  ],
  ['a stop', model('protected', { phase: 'stopping' }), null],
  ['a hold', model('solo', { ...HOLD, top_score_need: 'precaution' }), undefined],
  ['an observation from a hold', model('solo', {}, { is_cib_held: true }), undefined],
  ['a demote in a hold', model('solo', { ...HOLD, operations: ['demote'] }), '10000'],
  ['a ban in a hold', model('in-sync', HOLD, { network: 'refuse' }), '1000', '-INFINITY'],
])('the score for %s', ([, given, expected, before = '5']) => {
  expect(desiredAttributes(given, before, 1).score).toBe(expected);
});

test('a dead guest is reported only once that is verified', () => {
  const reportOf = (is_guest_dead: boolean) =>
    desiredAttributes(model(undefined, { phase: 'lost' }, { is_guest_dead }), null, 1).dead_guest;
  expect([reportOf(false), reportOf(true)]).toEqual([undefined, '3']);
});

test('a guest that may outlive its engine keeps the role of a primary', () => {
  const roleOf = (may_run: boolean) =>
    desiredAttributes(model(undefined, { phase: 'lost' }, { may_run }), null, 1).node_state;
  expect([roleOf(true), roleOf(false)]).toEqual(['3:n2:protected:primary', '3:n2:protected:secondary']);
});

test('every attribute is derived, except the messages and the one that all VMs share', () => {
  const derived = Object.keys(desiredAttributes(model('protected'), null, 1));
  expect(Object.keys(NODE_ATTRIBUTES).filter((key) => !derived.includes(key))).toEqual([
    'exit_reason',
    'endpoint',
    'outdate_request',
    'outdated',
    'disk_check',
    'thaw',
    'tie_break',
  ]);
});

test('a hold leaves every attribute alone that would reach the CIB', () => {
  const condition = { name: 'protected', reason: null, since_ms: null } as const;
  const values = Object.entries(desiredAttributes(model('protected', { ...HOLD, condition }), '10000', 1));
  const written = values
    .filter(([, value]) => value !== undefined)
    .map(([key]) => NODE_ATTRIBUTES[key as 'score'].write);
  expect(new Set(written)).toEqual(new Set(['private']));
});

test('a stop deletes the attributes of the instance, but leaves the witness report until the engine has ended', () => {
  const stopping = {
    phase: 'stopping',
    operations: ['stop'],
    replaced: 'vda',
    cause: 'no-space',
    hazards: '[]',
    media: '[]',
    witness: '{}',
    pending: '[]',
    host_warning: 'a fan has failed',
  } as const;
  const values = desiredAttributes(model('protected', stopping, { links: 'up' }), '10000', 1);
  const remaining = Object.entries(NODE_ATTRIBUTES).filter(
    ([key, { lifetime }]) => lifetime === 'instance' && values[key as 'score'] !== null,
  );
  expect(remaining.map(([key]) => key)).toEqual(['witness']);
});

test('only a replica with a witness reports a silent link, until it stops', () => {
  const reportOf = (state: EngineState, silent: boolean, change: Partial<Model> = { witness: '{}' }) => {
    const engine = { state, generation: 3, peer: { silent } } as EngineStatus;
    return desiredAttributes(model(state, change, { engine }), null, 1).silent_link;
  };
  expect(reportOf('in-sync', true)).toBe('3');
  expect([reportOf('in-sync', false), reportOf('protected', true)]).toEqual([null, null]);
  expect(reportOf('in-sync', true, { witness: null, phase: 'stopping' })).toBeNull();
  expect(reportOf('in-sync', true, {})).toBeUndefined();
});

test('a hold delays the deletion of that report, unless the link works again', () => {
  const reportOf = (state: EngineState, connected: boolean) => {
    const engine = { state, generation: 3, peer: { connected, silent: false } } as EngineStatus;
    return desiredAttributes(model(state, { witness: '{}', ...HOLD }, { engine }), null, 1).silent_link;
  };
  expect([reportOf('in-sync', false), reportOf('solo', false)]).toEqual([undefined, undefined]);
  expect(reportOf('in-sync', true)).toBeNull();
});

test('a takeover offer stands only while the replica waits for its primary', () => {
  const offerOf = (state: EngineState, silent: boolean, change: Partial<Model> = {}) => {
    const engine = { state, peer: { connected: true, silent } } as EngineStatus;
    const given = model(state, { takeover_offer: { value: '3:1000:a', until: 2 }, ...change }, { engine });
    return desiredAttributes(given, null, 1).takeover_offer;
  };
  expect(offerOf('in-sync', true)).toBe('3:1000:a');
  expect([offerOf('in-sync', false), offerOf('empty', true)]).toEqual([null, null]);
  expect(offerOf('in-sync', true, { phase: 'lost' })).toBeNull();
  expect(offerOf('in-sync', true, { takeover_offer: { value: '3:1000:a', until: 1 } })).toBeNull();
  expect(offerOf('in-sync', true, { operations: ['stop'] })).toBeNull();
});
