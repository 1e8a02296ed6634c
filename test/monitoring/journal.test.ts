import { expect, test } from 'vitest';
import { possibleHolders } from '../../src/monitoring/journal.js';
import { nodeState } from '../fixtures/evidence.js';

test.each([
  [['5:n1:protected:stopped', '-'], ['n2']],
  [['5:n1:protected:stopped', '0:-:none:stopped', '-'], ['n3']],
  [['5:n1:protected:stopped', '5:n1:protected:stopped', '-'], []],
  [['5:n1:protected:stopped', '6:n2:clean:stopped', '-'], []],
  [['5:n1:outdated:stopped', '-'], []],
  [['5:n2:protected:stopped', '-'], []],
])('with the states %j, the absent nodes %j may have a journal', (states, nodes) => {
  expect(possibleHolders(new Map(states.map((text, at) => [`n${at + 1}`, nodeState(text)])))).toEqual(nodes);
});
