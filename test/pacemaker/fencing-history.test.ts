import { expect, test } from 'vitest';
import { parseCib } from '../../src/pacemaker/cib.js';
import { confirmFenced, markRecentlyFenced } from '../../src/pacemaker/cluster-view.js';
import { fencedNodes, lastFencings } from '../../src/pacemaker/fencing-history.js';
import { cluster, online } from '../fencing/evidence.js';

const event = (target: string, status: string, completed?: string, more = '') =>
  `<fence_event target="${target}" action="reboot" client="pacemaker-controld.7" origin="n1" status="${status}" ${completed === undefined ? '' : `completed="${completed}"`} ${more}/>`;
const historyOf = (...events: readonly string[]) =>
  lastFencings(
    parseCib(
      `<pacemaker-result api-version="2.25"><list name="Fencing history" count="${events.length}">${events.join('')}</list><status code="0" message="OK"/></pacemaker-result>`,
    ),
  );

test('the latest fencing of each node is used, regardless of list order', () => {
  const events = [
    event('n2', 'success', '2026-12-18 20:00:00Z'),
    event('n2', 'failed', '2026-12-18 21:00:00Z', 'exit-reason="no route to the device"'),
    event('n3', 'success', '2026-12-18 19:00:00Z'),
  ];
  for (const order of [events, events.toReversed()]) {
    const last = historyOf(...order);
    expect(last.get('n2')).toEqual({
      status: 'failed',
      action: 'reboot',
      completed: '2026-12-18 21:00:00Z',
      reason: 'no route to the device',
    });
    expect(last.get('n3')).toMatchObject({ status: 'success' });
    expect(last.get('n1')).toBeUndefined();
  }
});

test('the latest fencing is found across the end of daylight saving time', () => {
  const events = [
    event('n2', 'success', '2026-10-25 02:50:00.250000 +02:00'),
    event('n2', 'failed', '2026-10-25 02:10:00.250000 +01:00'),
  ];
  for (const order of [events, events.toReversed()])
    expect(historyOf(...order).get('n2')).toMatchObject({ status: 'failed' });
});

test('a pending fencing takes precedence over completed ones', () => {
  const events = [event('n2', 'failed', '2026-12-18 21:00:00Z'), event('n2', 'pending')];
  for (const order of [events, events.toReversed()])
    expect(historyOf(...order).get('n2')).toMatchObject({
      ...{ status: 'pending', completed: undefined },
      before: { status: 'failed', completed: '2026-12-18 21:00:00Z' },
    });
});

test('invalid events are ignored', () => {
  expect(
    historyOf(event('n2', 'confused', '2026-12-18 21:00:00Z'), '<fence_event status="failed"/>').size,
  ).toBe(0);
  expect(historyOf().size).toBe(0);
});

test('a successful fencing is kept after a later failure', () => {
  const listed = (...events: readonly string[]) =>
    fencedNodes(parseCib(`<pacemaker-result><list>${events.join('')}</list></pacemaker-result>`));
  const early = event('n2', 'success', '2026-12-18 20:00:00Z');
  expect(listed(early, event('n2', 'failed', '2026-12-18 21:00:00Z'))).toEqual(
    new Map([['n2', Date.UTC(2026, 11, 18, 20)]]),
  );
  const on = event('n4', 'success').replace('reboot', 'on');
  expect(listed(event('n1', 'pending'), event('n3', 'failed', '2026-12-18 21:00:00Z'), on)).toEqual(
    new Map(),
  );
});

test('a record that a wrong clock has dated in the future does not hide the fencing of a rejoined node', () => {
  const events = ['20:00:00Z', '21:00:00Z'].map((time) => event('n2', 'success', `2026-12-18 ${time}`));
  const history = parseCib(`<pacemaker-result><list>${events.join('')}</list></pacemaker-result>`);
  const now_ms = Date.UTC(2026, 11, 18, 20, 0, 5);
  const rejoined = cluster({}, { ...online, role: 'unknown' });
  const view = confirmFenced(rejoined, fencedNodes(history), fencedNodes(history, now_ms));
  expect(markRecentlyFenced(view, now_ms, 7000, true).nodes.get('n2')?.membership).toBe('fenced');
});
