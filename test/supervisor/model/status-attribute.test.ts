import { expect, test } from 'vitest';
import { statusAttributeValue, type StatusEvidence } from '../../../src/supervisor/model/status-attribute.js';
import { frozenSince, type Observation } from '../../../src/supervisor/model/model.js';

type State = NonNullable<StatusEvidence['engine']>['state'];

const progress = {
  percent: 43,
  round: 1,
  bytes: 1,
  bytes_per_second: 1,
  remaining_bytes: 1,
  remaining_seconds: null,
  brake_percent: 0,
};

function shown(
  state: State,
  more: Partial<StatusEvidence> = {},
  lag_ms: number | null = null,
): string | null {
  const engine = { state, sync_progress: progress, guest_lag_ms: lag_ms, paused_for: null };
  return statusAttributeValue({ phase: 'running', engine, sync: 'protected', ...more });
}

test.each([
  ['protected', 'protected'],
  ['solo', 'solo'],
  ['frozen', 'frozen'],
  ['syncing', 'syncing 40%'],
  ['receiving', 'receiving 40%'],
  ['in-sync', 'in sync'],
  ['empty', 'empty'],
  ['handed-over', 'handed over'],
  ['parked', 'parked'],
  ['ended', 'powered off'],
] as const)('%s is shown as %s', (state, word) => {
  expect(shown(state)).toBe(word);
});

test('shows an outdated replica, a failed engine and clock lag', () => {
  expect(shown('empty', { sync: 'outdated' })).toBe('outdated');
  expect(shown('in-sync', { readiness: 'unready' })).toBe('in sync, disks out of reach');
  expect(shown('in-sync', { readiness: 'unchecked' })).toBe('in sync, checking');
  expect(shown('protected', {}, 999)).toBe('protected');
  expect(shown('frozen', {}, 3200)).toBe('frozen, clocks 3 s behind');
  for (const paused_for of ['freeze', 'ack']) {
    const engine = { state: 'frozen', sync_progress: null, guest_lag_ms: 64_000, paused_for } as const;
    expect(shown('frozen', { engine })).toBe('frozen, paused');
  }
  expect(shown('protected', { phase: 'lost' })).toBe('lost');
  expect(statusAttributeValue({ phase: 'starting', engine: undefined, sync: 'none' })).toBeNull();
});

test('a frozen guest shows a constant timestamp', () => {
  const since = Date.parse('2026-01-02T03:04:05.678Z');
  expect(shown('frozen', { frozen_since: since })).toBe('frozen since 2026-01-02 03:04:05Z');
  const engine = { state: 'frozen', sync_progress: null, guest_lag_ms: 9000, paused_for: 'freeze' } as const;
  expect(shown('frozen', { engine, frozen_since: since })).toBe('frozen since 2026-01-02 03:04:05Z, paused');
});

test.for([
  ['protected', undefined, 'frozen', 9],
  ['frozen', 5, 'frozen', 5],
  ['frozen', 5, 'protected', undefined],
  ['frozen', undefined, 'frozen', undefined],
  [undefined, undefined, 'frozen', undefined],
] as const)('from %s since %s to %s, the timestamp is %s', ([before, frozen_since, state, expected]) => {
  expect(frozenSince(before && ({ engine: { state: before }, frozen_since } as Observation), state, 9)).toBe(
    expected,
  );
});
