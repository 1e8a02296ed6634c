import { expect, test } from 'vitest';
import { describeCompare } from '../../src/monitoring/describe-compare.js';

const idle = {
  ...{ active: false, fallback: null, detail: null },
  ...{ matched_packets: 0, unmatched_packets: 0, forced_checkpoints: 0 },
};

test.each([
  [{}, 'adaptive instead of compare'],
  [
    { active: true, matched_packets: 9999, unmatched_packets: 1 },
    'compare, 99.9% of the compared packets matched',
  ],
  [
    { fallback: 'different', unmatched_packets: 2 },
    'adaptive instead of compare (the two guests send different replies), 0% of the compared packets matched',
  ],
  [{ fallback: 'memory', detail: 'free some' }, 'adaptive instead of compare (free some)'],
  [{ fallback: 'newer' }, 'adaptive instead of compare (newer)'],
])('%j is described as "%s"', (status, text) => {
  expect(describeCompare({ ...idle, ...status })).toBe(text);
});
