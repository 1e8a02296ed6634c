import { expect, test } from 'vitest';
import type { EngineStatus } from '../../src/engine/messages.js';
import type { Evidence } from '../../src/fencing/evidence.js';
import {
  confirmsHang,
  formatHangReport,
  parseHangReport,
  reliesOnReplica,
  whyNoTakeover,
  type PrimaryEvidence,
  type TakeoverEvidence,
} from '../../src/fencing/hung-primary.js';
import { status } from '../fixtures/evidence.js';
import { cluster, constraintOf, emptyPeer, engine, GENERATION, replica } from './evidence.js';

const REPORT = { generation: GENERATION, threshold_ms: 1000, nonce: 'a-1' };

test('a hang report is parsed back, and nothing else is', () => {
  expect(parseHangReport(formatHangReport(REPORT))).toEqual(REPORT);
  for (const text of [undefined, '', '7', '7:1000', '7:0:a', '7:1000000:a', 'x:1000:a', '7:1000:a:b'])
    expect(parseHangReport(text)).toBeUndefined();
});

function engineOf(state: EngineStatus['state'], peer: Partial<EngineStatus['peer']> = {}): EngineStatus {
  return status({ state, generation: GENERATION, peer: { ...status({}).peer, connected: true, ...peer } });
}

test.for<[string, Partial<PrimaryEvidence>, boolean]>([
  ['is protected', {}, true],
  ['is unprotected', { engine: engineOf('solo') }, false],
  ['builds a replica', { engine: engineOf('syncing') }, false],
  ['is frozen', { engine: engineOf('frozen') }, false],
  ['does not hear its secondary', { engine: engineOf('protected', { silent: true }) }, false],
  ['has recorded the next generation', { durable_generation: GENERATION + 1 }, false],
  ['has resumed before its promote', { is_promoted: false }, false],
  ['may be outdating the replica', { may_outdate: true }, false],
])('whether a primary relies on its replica if it %s', ([, change, expected]) => {
  const usual = { engine: engineOf('protected'), durable_generation: GENERATION };
  expect(reliesOnReplica({ ...usual, is_promoted: true, may_outdate: false, ...change })).toBe(expected);
});

test('a replica confirms a hang of its own generation after the threshold', () => {
  const silent = engineOf('in-sync', { silence_ms: 1000 });
  expect(confirmsHang(silent, REPORT)).toBe(true);
  expect(confirmsHang(engineOf('in-sync', { silence_ms: 999 }), REPORT)).toBe(false);
  expect(confirmsHang({ ...silent, generation: GENERATION - 1 }, REPORT)).toBe(false);
  expect(confirmsHang({ ...silent, state: 'empty' }, REPORT)).toBe(false);
});

/** The evidence on n2, while n1 is online and reports that it runs the guest. */
function fencing(change: Partial<Evidence> = {}, generation = GENERATION): { readonly fencing: Evidence } {
  const others = new Map([
    ['n1', { ...emptyPeer, runs: true, generation }],
    ['n2', { ...emptyPeer, has_copy: true }],
  ]);
  return { fencing: replica({ holder: 'n1', cluster: cluster(), others, ...change }) };
}

const { durable } = replica();
const NOT_PERMITTED = 'does not permit';

test.for<[string, Partial<TakeoverEvidence>, string | undefined]>([
  ['all is well', {}, undefined],
  ['a follower runs without a match', { follower: 'running' }, undefined],
  ['a follower is ahead', { follower: 'ahead' }, 'follower'],
  ['a follower has failed', { follower: 'failed' }, 'follower'],
  ['the host lacks a disk', { is_host_ready: false }, 'lacks'],
  ['state.json is unwritable', fencing({ durable: { ...durable, writable: false } }), 'state.json'],
  [
    'the replica is outdated',
    fencing({ durable: { ...durable, outdated_through: GENERATION } }),
    NOT_PERMITTED,
  ],
  ['the replica is gone', fencing({ engine: engine({ role: 'secondary', state: 'empty' }) }), NOT_PERMITTED],
  ['there is no quorum', fencing({ quorate: false }), NOT_PERMITTED],
  ['the DC does not answer', fencing({ cluster: undefined }), NOT_PERMITTED],
  ['the primary has not reported its state', fencing({ others: new Map() }), NOT_PERMITTED],
  ['the primary has recorded a later generation', fencing({}, GENERATION + 1), NOT_PERMITTED],
  [
    'the primary has placed its constraint',
    fencing({ cluster: cluster({ constraint: constraintOf('n1', GENERATION + 1) }) }),
    NOT_PERMITTED,
  ],
  [
    'the witness refuses the grant',
    fencing({ witness: { peer: 'n1', is_armed: true, waits_for_fencing: false, refusal: 'granted' } }),
    NOT_PERMITTED,
  ],
  ['the scheduler would not promote it', { is_scheduled: false }, 'would not promote'],
  ['it would wait for Pacemaker', { awaits_pacemaker: true }, 'failover_while_busy'],
])('the obstacle to a takeover if %s', ([, change, expected]) => {
  const usual = { is_host_ready: true, follower: undefined, is_scheduled: true, awaits_pacemaker: false };
  const obstacle = whyNoTakeover({ ...fencing(), ...usual, ...change }, 'vm1');
  expect(obstacle).toEqual(expected && expect.stringContaining(expected));
});
