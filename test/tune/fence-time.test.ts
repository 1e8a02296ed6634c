import { expect, test } from 'vitest';
import { parseXml } from '../../src/common/xml.js';
import { fenceTimeOf } from '../../src/tune/fence-time.js';
import { evidenceOf } from './cluster.js';

/** Times without a zone are local, like those in the log. */
const fenced = (time: string, { client = 'pacemaker-controld.78', status = 'success' } = {}) =>
  `<fence_event action="reboot" target="n2" client="${client}" status="${status}" completed="2026-03-04 ${time}"/>`;
const lost = (time: string, node = 'n2') =>
  `Mar 04 ${time} n1 pacemaker-fenced [61] (update_peer_state_iter) notice: Node ${node} state is now lost | nodeid=2`;

test.for<[string, string[], string[], number, number]>([
  ['one fencing', [fenced('10:00:07.250000')], [lost('10:00:00.250')], 7000, 1],
  ['whole seconds', [fenced('10:00:07')], [lost('10:00:00.250')], 7250, 1],
  ['an instant device', [fenced('10:00:00')], [lost('10:00:00.900')], 0, 1],
  [
    'several fencings',
    ['10:00:05.000', '10:01:30.000', '10:02:06.000'].map((time) => fenced(time)),
    ['10:00:00', '10:01:00', '10:02:00'].map((time) => lost(time)),
    6000,
    3,
  ],
  ['no history', [], [lost('10:00:00')], 10_000, 0],
  ['a rotated log', [fenced('10:00:07')], [], 10_000, 0],
  [
    'unrelated losses',
    [fenced('10:00:07')],
    [lost('09:00:00'), lost('10:00:00', 'n3'), lost('10:00:30')],
    10_000,
    0,
  ],
  ['a failed fencing', [fenced('10:00:07', { status: 'failed' })], [lost('10:00:00')], 10_000, 0],
  ['a manual fencing', [fenced('10:00:07', { client: 'stonith_admin.9' })], [lost('10:00:06')], 10_000, 0],
])('the fence time with %s', ([, events, lines, ms, samples]) => {
  const history = parseXml(`<history>${events.join('')}</history>`);
  expect(fenceTimeOf(history, lines.join('\n'), evidenceOf().settings)).toEqual({ ms, samples });
});

test('the assumed time includes the configured delay', () => {
  const { settings } = evidenceOf({ properties: { 'priority-fencing-delay': '5s' } });
  expect(fenceTimeOf(undefined, '', settings)).toEqual({ ms: 15_000, samples: 0 });
});
