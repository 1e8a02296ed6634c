// Replays the decisions of the cluster model through src/fencing. A failure means that the model has checked other rules
// than the supervisor applies. test/README.md describes how to update the case files.
import { expect, test } from 'vitest';
import { decide, type Decision } from '../../src/fencing/decide.js';
import { clearColdStart, clearHotPromotion } from '../../src/fencing/promotion/clearance.js';
import { decidePromotion } from '../../src/fencing/promotion/decide-promotion.js';
import { promotionEvidence, readCases, stepEvidence, type Case } from './model-cases.js';

/** Whether a decision changes state, and therefore needs a transition in the model. */
const CHANGES = {
  nothing: false,
  wait: false,
  'place-constraint': true,
  'replace-constraint': true,
  'take-over-constraint': true,
  'remove-constraint': true,
  'request-outdate': true,
  'withdraw-request': true,
  // To the model, this is a failure of the link.
  'close-link': false,
  'acknowledge-outdate': true,
  // These cases have no witness.
  'discard-replica': false,
  'enter-solo': true,
  'give-up': true,
} satisfies Record<Decision['kind'], boolean>;

const steps = readCases('steps.txt');
const promotions = readCases('promotions.txt');

/** The supervisor's step in the notation of the case file, or undefined if it changes nothing. */
function stepOf(one: Case): string | undefined {
  const decision = decide(stepEvidence(one));
  if (decision.kind === 'enter-solo') return `${decision.kind}:${decision.proof}`;
  return CHANGES[decision.kind] || decision.kind === 'discard-replica' ? decision.kind : undefined;
}

/** A promotion that needs only its constraint counts as allowed. */
function verdictOf(one: Case): string {
  const { node, cluster } = promotionEvidence(one);
  const promotion = decidePromotion(node);
  if (promotion.kind === 'refuse') return 'deny';
  const clearance =
    promotion.kind === 'cold'
      ? clearColdStart(cluster, node.resource, promotion.generation)
      : clearHotPromotion(cluster, node.resource);
  return 'reason' in clearance ? 'deny' : 'allow';
}

test('the supervisor takes a step that the model enables, and rests only if there is none', () => {
  const disagreements = steps.flatMap((one) => {
    const [step, enabled] = [stepOf(one), one.get('decision')?.split(',') ?? [undefined]];
    return enabled.some((name) => name === step) ? [] : [`${one.row}, but the supervisor: ${step ?? '-'}`];
  });
  expect(disagreements.slice(0, 10)).toEqual([]);
});

test('the supervisor allows exactly the promotions that the model allows', () => {
  const disagreements = promotions.filter((one) => verdictOf(one) !== one.get('decision'));
  expect(disagreements.slice(0, 10).map(({ row }) => row)).toEqual([]);
});

test('the cases reach every step and both verdicts', () => {
  const changes = Object.entries(CHANGES).flatMap(([kind, isChange]) => (isChange ? [kind] : []));
  expect(new Set(steps.flatMap((one) => stepOf(one)?.split(':')[0] ?? []))).toEqual(new Set(changes));
  expect(new Set(promotions.map(verdictOf))).toEqual(new Set(['allow', 'deny']));
});
