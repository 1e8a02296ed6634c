// Verifies that the scenario checks detect violations.
import { expect, test } from 'vitest';
import { Answers, assertConnectionIntact } from '../lab/traffic/answers.js';
import { assertOneCopy, classifyOutput } from '../scenarios/output-monitor.js';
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

/** Each word is a frame: its node's number and a letter for its contents. The frames are 100 ms apart. */
function checkFrames(words: string, promotions: number, primary: string): number {
  const frames = words
    .split(' ')
    .map(([number, digest = ''], index) => ({ node: `n${number}`, digest, time_ms: index * 100 }));
  const output = classifyOutput('n1', frames);
  assertOneCopy(output, promotions, primary);
  return output.late_frames;
}

test.each([
  ['no promotion', '1a 1b', 0, 'n1', 0],
  ['a promotion', '1a 1b 2b 2c', 1, 'n2', 0],
  ['a late release of replayed frames', '1a 2b 2c 2d 1b 1c 2e', 1, 'n2', 2],
  ['a late release that overtakes the replay', '1a 2b 1b 1c 2c', 1, 'n2', 2],
  ['a return to the first node', '1a 2b 1b 2c 1d', 2, 'n1', 1],
])('the output monitor accepts %s', (_, frames, promotions, primary, late_frames) => {
  expect(checkFrames(frames, promotions, primary)).toBe(late_frames);
});

test.each([
  ['the secondary sends without a promotion', '1a 2a 1b', 0, 'n1'],
  ['the old primary sends one new frame', '1a 2b 1x 2c', 1, 'n2'],
  ['a new frame follows the late release', '1a 2b 2c 1b 1x 2d', 1, 'n2'],
  ['the old primary repeats a replayed frame', '1a 2b 1b 1b 2c', 1, 'n2'],
  ['the late frames have another order', '1a 2b 2c 1c 1b 2d', 1, 'n2'],
  ['both copies give the same answer after the replay', `1a ${'2b '.repeat(11)}2c 1c 2d`, 1, 'n2'],
  ['only the old primary sends', '1a 1b', 1, 'n2'],
])('the output monitor fails if %s', (_, frames, promotions, primary) => {
  expect(() => checkFrames(frames, promotions, primary)).toThrow('split brain');
});
