// The model checker in native/tests/cluster_model must use the decision names of src/fencing.
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { Decision } from '../../src/fencing/decide.js';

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
  'acknowledge-outdate': true,
  'enter-solo': true,
  'give-up': true,
} satisfies Record<Decision['kind'], boolean>;

const actions = readFileSync(
  new URL('../../native/tests/cluster_model/action.rs', import.meta.url),
  'utf8',
).matchAll(/^ {4}(\w+)(?: \{|,)/gm);
const transitions = new Set([...actions].map(([, name]) => name));

test.each(Object.entries(CHANGES).filter(([, changes]) => changes))('%s is in the model', (kind) => {
  const name = kind.replaceAll(/(?:^|-)(\w)/g, (_, letter: string) => letter.toUpperCase());
  expect(transitions).toContain(name);
});
