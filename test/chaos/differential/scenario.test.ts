import { expect, test } from 'vitest';
import { scenarioOf, TOPOLOGIES, type Fault, type Role } from './scenario.js';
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

const partition = (some: Role[], others: Role[]): Fault => ({
  kind: 'partition',
  groups: [some, others],
  holds_ms: 4000,
});
const FENCED = { ...lost('guest'), fenced_only_copy: 'primary' } as const;
const WAITED = { ...lost('connection'), waited_for_witness: true };
const WITHOUT_WITNESS = partition(['primary', 'device host'], ['secondary', 'third', 'fourth']);

test.each<[Fault, Partial<Outcome>, boolean]>([
  [stall(4000), FENCED, true],
  [stall(2000), FENCED, false],
  [stall(4000), lost('guest'), false],
  [{ kind: 'stall', machine: 'secondary', holds_ms: 4000 }, FENCED, false],
  [{ kind: 'qnetd stall', holds_ms: 4000 }, FENCED, false],
  [partition(['primary'], ['secondary', 'device host']), FENCED, true],
  [partition(['primary'], ['secondary']), FENCED, false],
  [partition(['primary', 'device host'], ['secondary']), FENCED, false],
  [WITHOUT_WITNESS, WAITED, true],
  [WITHOUT_WITNESS, { ...WAITED, ...lost('guest') }, false],
  [partition(['primary'], ['secondary', 'third', 'fourth']), WAITED, false],
])('whether a printed price covers %j with %j', (fault, outcome, isCovered) => {
  expect(priceOf({ fault }, outcome as Outcome) !== undefined).toBe(isCovered);
});

test('a tuned cluster fails only if it loses more than the untuned one', () => {
  expect(isWorse(lost('connection'), {})).toBe(true);
  expect(isWorse(lost('guest'), lost('connection'))).toBe(true);
  expect(isWorse(lost('guest'), lost('guest'))).toBe(false);
  expect(isWorse({}, lost('guest'))).toBe(false);
});
