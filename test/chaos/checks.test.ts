// Verifies that the scenario checks detect violations.
import { expect, test } from 'vitest';
import { Answers, assertConnectionIntact } from '../lab/traffic/answers.js';
import type { ProtectedGuest } from '../scenarios/protected-guest.js';
import { SplitBrainDetector } from '../scenarios/split-brain-detector.js';

/** Each line has the format of traffic.c: send time, round-trip time, request number and counter. */
const checkLines = (lines: readonly string[]) => {
  const answers = new Answers();
  for (const line of [...lines, 'end']) answers.take(line);
  return () => {
    assertConnectionIntact(answers.verdict);
  };
};
const line = (number: number, counter = number + 6) => `${number}000000 900 ${number} ${counter}`;

test('the connection check accepts one reply per request, in order', () => {
  expect(checkLines([line(1), line(2), line(3)])).not.toThrow();
});

test.each([
  ['an answer is missing', [line(1), line(3)], '"answers_lost":2'],
  ['the counter skips a value', [line(1), line(2, 9)], '"answers_lost":1'],
  ['a reply is repeated', [line(1), line(2), line(2)], '"answers_repeated":1'],
  ['the counter rolls back', [line(1), line(2), line(3, 7)], '"answers_repeated":1'],
  ['a reply is malformed', [line(1), 'hello'], '"garbage":["hello"]'],
  ['the connection breaks', [line(1), 'broken reset by peer'], '"broken":"reset by peer"'],
])('the connection check fails if %s', (_, lines, why) => {
  expect(checkLines(lines)).toThrow(why);
});

/** Mocks a guest with the given sender history and promotion count. */
const mockGuest = (nodes: readonly string[], promotions: () => number) =>
  ({
    resource: 'vm1',
    ethernet_address: '52:54:00:6b:00:01',
    lab: {
      events: () => Promise.resolve(nodes.map((node) => ({ node, event: 'hears 52:54:00:6b:00:01' }))),
    },
    primary: () => Promise.resolve(nodes.at(-1)),
    promotions: () => Promise.resolve(promotions()),
  }) as unknown as ProtectedGuest;

test('the split-brain detector allows one sender change per promotion', async () => {
  const nodes = ['n1'];
  let promotions = 1;
  const detector = await SplitBrainDetector.since(mockGuest(nodes, () => promotions));
  await detector.check();
  nodes.push('n2');
  await expect(detector.check()).rejects.toThrow('guest packets came from n1, n2 in turn');
  promotions += 1;
  await detector.check();
  // Both the old and the new primary send packets.
  nodes.push('n1', 'n2');
  await expect(detector.check()).rejects.toThrow('promoted 1 times');
});
