import { expect, test } from 'vitest';
import { scenarioOf, TOPOLOGIES, type Fault } from './scenario.js';
import { isWorse, priceOf, type Outcome } from './verdict.js';

const scenarios = (seed: number) => Array.from({ length: 60 }, (_, index) => scenarioOf(seed, index + 1));

test('60 scenarios are repeatable, and have every condition on every topology and every kind of fault', () => {
  const all = scenarios(1);
  expect(scenarios(1)).toEqual(all);
  expect(scenarios(2)).not.toEqual(all);
  const pairs = new Set(all.map(({ topology, conditions }) => `${topology} ${conditions[0]?.kind ?? ''}`));
  expect(pairs.size).toBe(7 * Object.keys(TOPOLOGIES).length);
  expect(new Set(all.map(({ fault }) => fault.kind)).size).toBe(5);
});

const lost = (what: 'guest' | 'connection' | 'cluster') => ({ lost: { what, error: new Error(what) } });
const stall = (holds_ms: number): Fault => ({ kind: 'stall', machine: 'primary', holds_ms });

test.each<[Fault, Partial<Outcome>, boolean]>([
  [stall(4000), { ...lost('guest'), was_only_copy_fenced: true }, true],
  [stall(2000), { ...lost('guest'), was_only_copy_fenced: true }, false],
  [stall(4000), lost('guest'), false],
  [{ kind: 'qnetd stall', holds_ms: 4000 }, { ...lost('guest'), was_only_copy_fenced: true }, false],
  [stall(4000), { ...lost('connection'), waited_for_witness: true }, true],
  [stall(4000), { ...lost('guest'), waited_for_witness: true }, false],
])('whether a printed price covers %j with %j', (fault, outcome, isCovered) => {
  expect(priceOf({ fault }, outcome as Outcome) !== undefined).toBe(isCovered);
});

test('a tuned cluster fails only if it loses more than the untuned one', () => {
  expect(isWorse(lost('connection'), {})).toBe(true);
  expect(isWorse(lost('guest'), lost('connection'))).toBe(true);
  expect(isWorse(lost('guest'), lost('guest'))).toBe(false);
  expect(isWorse({}, lost('guest'))).toBe(false);
});
