import { expect, test } from 'vitest';
import { lockState } from '../../src/alert/cluster-lock.js';
import { decide, type Evidence, type Severity } from '../../src/alert/decide.js';
import { newestCopy } from '../../src/alert/told.js';
import type { HistoryEvent } from '../../src/history/events.js';
import { at, coldBoot, failover, move, period } from './events.js';

const AFTER_MOVE = { after: 'move' } as const;
const DAY = 86_400;

/** It is second 100, and the events up to second 0 are old. */
function evidence(told: Severity, history: HistoryEvent[], current: Severity, for_s = 0): Evidence {
  const record = { severity: told, until_ms: at(0) };
  return { told: record, history, current, current_for_ms: for_s * 1000, now_ms: at(100) };
}

const BOTH = ['incident', 'protected'];

test.each<[string, Evidence, string[]]>([
  ['nothing has happened', evidence('none', [], 'none'), []],
  ['an old incident', evidence('none', [failover(-9), period(-9, -1), coldBoot(0)], 'none'), []],
  ['a failover', evidence('none', [failover(90), period(90)], 'unprotected'), ['incident']],
  ['a failover that has healed', evidence('none', [failover(90), period(90, 93)], 'none'), BOTH],
  ['a cold boot', evidence('none', [coldBoot(90), period(90)], 'unprotected'), ['incident']],
  ['a lost secondary', evidence('none', [period(99)], 'unprotected'), ['incident']],
  ['a lost secondary that is back', evidence('none', [period(90, 91)], 'none'), BOTH],
  ['a move', evidence('none', [move(9), period(9, 14, AFTER_MOVE)], 'none'), []],
  [
    'a move whose end is not published',
    evidence('none', [move(9), period(9, undefined, AFTER_MOVE)], 'none'),
    [],
  ],
  ['a resync after a move', evidence('none', [period(71, undefined, AFTER_MOVE)], 'unprotected'), []],
  ['a standby', evidence('none', [period(70, undefined, AFTER_MOVE)], 'unprotected'), ['incident']],
  ['a standby whose message has failed', evidence('none', [period(9, 70, AFTER_MOVE)], 'none'), BOTH],
  [
    'a secondary that was briefly unready',
    evidence('none', [period(9, 12, { role: 'secondary' })], 'none'),
    [],
  ],
  ['a problem that only the status shows', evidence('none', [], 'unprotected', 30), ['incident']],
  ['a guest that is briefly absent', evidence('none', [period(90)], 'down', 29), []],
  ['a guest that stays down', evidence('none', [], 'down', 30), ['incident']],
  ['an open incident', evidence('unprotected', [period(9), failover(50)], 'unprotected', 90), []],
  ['an unprotected guest that goes down', evidence('unprotected', [period(9)], 'down', 30), ['incident']],
  ['an unprotected guest that boots', evidence('unprotected', [coldBoot(90)], 'unprotected'), ['incident']],
  ['a boot after the guest was down', evidence('down', [coldBoot(90)], 'unprotected'), ['incident']],
  ['a guest that runs again without a boot', evidence('down', [], 'unprotected', 30), ['incident']],
  ['the end of an incident', evidence('unprotected', [period(9, 99)], 'none'), ['protected']],
  ['an end after an unreported boot', evidence('unprotected', [coldBoot(90)], 'none'), ['protected']],
  ['an end without any history', evidence('down', [], 'none'), ['protected']],
  ['an event from a wrong clock', evidence('none', [failover(DAY)], 'none'), []],
  ['an event from a clock that is a little ahead', evidence('none', [failover(160)], 'none'), BOTH],
  [
    'a record from a wrong clock',
    { ...evidence('none', [failover(90)], 'none'), told: { severity: 'none', until_ms: at(DAY) } },
    BOTH,
  ],
])('%s', (_name, given, expected) => {
  const { notices } = decide(given);
  expect(notices.map(({ kind }) => kind)).toEqual(expected);
  // Whichever message was the last to be sent, only the others remain.
  for (const [sent, { told }] of notices.entries())
    expect(decide({ ...given, told }).notices.map(({ kind }) => kind)).toEqual(expected.slice(sent + 1));
});

test('a guest that has booted without a secondary gets a message for each later outage and boot', () => {
  const booted = evidence('none', [coldBoot(10), period(10)], 'unprotected', 60);
  const told = decide(booted).notices[0]?.told ?? booted.told;
  expect(decide({ ...booted, told }).notices).toEqual([]);
  expect(decide({ ...booted, told, current: 'down' }).notices).toMatchObject([
    { told: { severity: 'down' } },
  ]);
  const history = [...booted.history, coldBoot(90)];
  expect(decide({ ...booted, told, history }).notices).toMatchObject([{ kind: 'incident' }]);
});

test('a failover that is published after the end of its incident begins no new one', () => {
  const [end] = decide(evidence('down', [], 'none')).notices;
  const late = evidence('none', [failover(95), period(95, 98)], 'none');
  expect(decide({ ...late, told: end?.told ?? late.told }).notices).toEqual([]);
});

test.each<[Severity, Severity, number, boolean]>([
  ['none', 'none', 0, false],
  ['none', 'unprotected', 29, true],
  ['none', 'unprotected', 30, false],
  ['unprotected', 'unprotected', 0, false],
  ['unprotected', 'down', 0, true],
  ['down', 'down', 0, false],
])('told %s, and %s for %i s: another check is needed: %s', (told, current, for_s, expected) => {
  expect(decide(evidence(told, [], current, for_s)).is_pending).toBe(expected);
});

test.each<[string, Record<string, number>, string]>([
  ['its own value has not arrived', {}, 'wait'],
  ['it sees its value from an earlier request', { n2: at(-1) }, 'wait'],
  ['it is alone', { n2: at(0) }, 'held'],
  ['a node with an earlier name asks too', { n1: at(0), n2: at(0) }, 'withdraw'],
  ['a node with a later name asks too', { n2: at(0), n3: at(-60) }, 'wait'],
  ['a killed process has left its value', { n1: at(-301), n2: at(0) }, 'held'],
])('the cluster lock of n2 if %s', (_name, times, expected) => {
  const values = new Map(Object.entries(times).map(([node, time]) => [node, String(time)]));
  expect(lockState(values, 'n2', at(0))).toBe(expected);
});

test('the newest copy of the record is valid, and a damaged one is none', () => {
  const newest = { serial: 2, severity: 'none', until_ms: 5 };
  const values = new Map([
    ['n1', JSON.stringify({ serial: 1, severity: 'down', until_ms: 9 })],
    ['n2', JSON.stringify(newest)],
    ['n3', '{"serial":3'],
  ]);
  expect(newestCopy(values, ['n2'])).toEqual({ newest, is_complete: true });
  expect(newestCopy(values, ['n1', 'n2'])).toEqual({ newest, is_complete: false });
  expect(newestCopy(new Map(), ['n1'])).toEqual({ newest: undefined, is_complete: false });
});
