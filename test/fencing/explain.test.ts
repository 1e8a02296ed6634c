// The output of `kemari fence-peer` must be accurate in every role and state.
import { expect, test } from 'vitest';
import type { Evidence } from '../../src/fencing/evidence.js';
import { explainEvidence } from '../../src/fencing/explain.js';
import { outcomeOf } from '../../src/fencing/outcome.js';
import { engine, frozen, GENERATION, ENGINE_ID, OTHER_ENGINE_ID, replica } from './evidence.js';

const lineAbout = (node: string, evidence: Evidence) =>
  explainEvidence(evidence, new Map()).find(
    (line) => line.startsWith(`${node}:`) || line.startsWith(`${node} (`),
  );

test('a peer is shown with the replica only if it may have one', () => {
  for (const state of ['protected', 'frozen'] as const)
    expect(lineAbout('n2', frozen({ engine: engine({ state }) }))).toMatch(/^n2 \(has the replica\): online/);
  for (const state of ['solo', 'syncing'] as const)
    expect(lineAbout('n2', frozen({ engine: engine({ state }) }))).toMatch(/^n2: online/);
  expect(lineAbout('n1', replica({ holder: 'n1' }))).toMatch(/^n1: fenced/);
});

test.each([
  ['this engine, which is now unprotected', ENGINE_ID, /marked outdated through generation 7$/],
  ['another engine', OTHER_ENGINE_ID, /marked outdated through generation 7, for another engine$/],
])('shows an outdate acknowledgement for %s', (_, engine_id, sentence) => {
  const solo = engine({ state: 'solo', generation: GENERATION + 1 });
  const acks = new Map([['n2', { through: GENERATION, engine_id }]]);
  expect(lineAbout('n2', frozen({ engine: solo, acks }))).toMatch(sentence);
});

test.each([
  ['frozen, with a link again', engine(), 'unreachable'],
  ['protected', engine({ state: 'protected' }), 'unreachable'],
  ['unprotected since boot', engine({ state: 'solo' }), 'inconsistent'],
  ['powered off', engine({ state: 'ended' }), 'idle'],
  ['elsewhere', engine({ role: 'secondary', state: 'in-sync' }), 'idle'],
  ['lost', undefined, 'idle'],
])('the outcome without a pending step: %s', (_, seen, outcome) => {
  expect(outcomeOf({ kind: 'nothing' }, seen, undefined)).toBe(outcome);
});
