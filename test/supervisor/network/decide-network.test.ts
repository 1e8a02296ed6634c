import { expect, test } from 'vitest';
import type { ReasonCode } from '../../../src/common/reason-code.js';
import {
  formatLinks,
  isSecondaryBetter,
  isWorseThanPrimary,
  networkProblem,
  parseLinks,
  type Link,
} from '../../../src/supervisor/network/decide-network.js';
import { LinkHistory } from '../../../src/supervisor/network/link-history.js';

const PORT = { device: 'k0', missing_vlans: 0, reason: null, changes: 0 };
const links = (value: string, unchanged_ms = 2000): Link[] =>
  (parseLinks(value) ?? []).map((state, at) => ({
    device: `k${at}`,
    state,
    settled: state === 'recovering' ? 'down' : state,
    reason: 'why',
    unchanged_ms,
  }));

test.each<[primary: string, secondary: string, moves: boolean, refuses: boolean]>([
  ['up', 'up', false, false],
  ['down', 'up', true, false],
  ['up', 'down', false, true],
  ['down', 'down', false, false],
  ['isolated', 'isolated', false, false],
  ['isolated', 'up', true, false],
  ['up', 'isolated', false, true],
  ['down', 'isolated', false, false],
  ['down', 'recovering', false, false],
  ['recovering', 'up', false, false],
  ['up', 'recovering', false, true],
  ['recovering', 'down', false, true],
  ['down', 'partial:1', true, false],
  ['partial:1', 'partial:1', false, false],
  ['partial:1', 'partial:2', false, true],
  ['partial:1', 'isolated', false, true],
  ['down,up', 'up,down', false, true],
  ['down,down', 'up,down', true, false],
  ['up,down', 'up,down', false, false],
  ['down,isolated', 'up,isolated', true, false],
])('primary %s, secondary %s: moves %s, refuses a move %s', (primary, secondary, moves, refuses) => {
  expect(isSecondaryBetter(links(primary), parseLinks(secondary))).toBe(moves);
  expect(isWorseThanPrimary(links(secondary), parseLinks(primary))).toBe(refuses);
});

test('a guest that moves for its network is accepted, and never moves straight back', () => {
  const states = ['up', 'recovering', 'partial:1', 'partial:2', 'isolated', 'down'];
  const nodes = states.flatMap((first) => states.map((second) => `${first},${second}`));
  for (const from of nodes)
    for (const to of nodes.filter((one) => isSecondaryBetter(links(from), parseLinks(one)))) {
      expect(isWorseThanPrimary(links(to), parseLinks(from))).toBe(false);
      expect(isSecondaryBetter(links(to), parseLinks(from))).toBe(false);
      expect(isWorseThanPrimary(links(from), parseLinks(to))).toBe(true);
    }
});

test('a brief fault and a peer without a report move nothing', () => {
  expect(isSecondaryBetter(links('down', 1000), ['up'])).toBe(false);
  expect(isSecondaryBetter(links('down'), undefined)).toBe(false);
  expect(isWorseThanPrimary(links('down'), undefined)).toBe(true);
  expect(isWorseThanPrimary(links('isolated'), undefined)).toBe(false);
});

test('a link that stays down yields to one that is in its hold time', () => {
  expect(isSecondaryBetter(links('down', 40_000), ['recovering'])).toBe(true);
  expect(isWorseThanPrimary(links('recovering'), ['down'])).toBe(false);
});

test('a secondary ignores a brief fault, but not during the hold time of an earlier one', () => {
  const history = new LinkHistory();
  const refuses = (state: 'up' | 'down', unchanged_ms: number) =>
    isWorseThanPrimary([history.see({ ...PORT, state, unchanged_ms })], ['up']);
  expect([refuses('down', 500), refuses('down', 1500), refuses('up', 5000)]).toEqual([false, true, true]);
  expect([refuses('down', 500), refuses('up', 35_000)]).toEqual([true, false]);
});

test('a port that returns without an uplink is not recovering', () => {
  const history = new LinkHistory();
  history.see({ ...PORT, state: 'down', unchanged_ms: 2000 });
  expect(history.see({ ...PORT, state: 'isolated', unchanged_ms: 2000 }).state).toBe('isolated');
});

test('the attribute survives a round trip, and an unknown word voids it', () => {
  expect(formatLinks(links('up,recovering,isolated,down'))).toBe('up,recovering,isolated,down');
  expect(parseLinks('up,sideways')).toBeUndefined();
});

test.each<[own: string, peer: string | undefined, runsGuest: boolean, code: ReasonCode | undefined]>([
  ['up,down', undefined, true, 'guest-unreachable'],
  ['down', 'down', false, 'network-missing'],
  ['isolated', 'up', false, 'network-missing'],
  ['isolated', 'isolated', true, undefined],
  ['partial:1', 'partial:1', false, undefined],
  ['partial:2', 'partial:1', false, 'network-missing'],
  ['isolated', undefined, false, undefined],
  ['recovering', 'up', true, undefined],
  ['recovering', 'up', false, 'network-recovering'],
])('%s beside %s, with the guest: %s', (own, peer, runsGuest, code) => {
  expect(networkProblem(links(own), parseLinks(peer), runsGuest)?.cause.code).toBe(code);
});

test('the reason names the interface and its fault', () => {
  expect(networkProblem(links('up,down'), undefined, true)?.reason).toBe(
    'the guest is unreachable on k1: why',
  );
});

test('the hold time outlasts STP and grows with repeated faults, until the link has been steady', () => {
  const history = new LinkHistory();
  const see = (state: 'up' | 'down', unchanged_ms: number) =>
    history.see({ ...PORT, state, unchanged_ms }).state;
  expect([see('up', 0), see('down', 500), see('up', 0)]).toEqual(['up', 'down', 'up']);
  const expectHold = (hold_ms: number) => {
    expect([see('down', 2000), see('down', 3000)]).toEqual(['down', 'down']);
    // A brief fault starts the hold time again.
    expect([see('up', 5000), see('down', 100)]).toEqual(['recovering', 'down']);
    expect([see('up', hold_ms - 1), see('up', hold_ms)]).toEqual(['recovering', 'up']);
  };
  for (const hold_ms of [35_000, 35_000, 40_000, 80_000]) expectHold(hold_ms);
  see('up', 380_000);
  expectHold(35_000);
});
