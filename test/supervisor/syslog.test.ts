import { expect, test } from 'vitest';
import { syslogLine } from '../../src/supervisor/syslog.js';

const line = (level: number, msg: string, fields: object = {}) =>
  syslogLine(JSON.stringify({ level, resource: 'vm1', msg, ...fields }));

test('state changes, fencing decisions and errors give one line each', () => {
  const event = { event: 'state', role: 'primary', state: 'frozen', generation: 2 };
  expect([
    line(30, 'engine event', { event }),
    line(30, 'fencing step', { guardian: 'waiting for n2' }),
    line(30, 'promoted', { mode: 'hot', generation: 3 }),
    line(40, 'protection changed', { protection: 'frozen: lost' }),
    line(40, 'unprotected', { proof: 'fenced', evidence: 'the peer is fenced' }),
    line(50, 'two\n<0>lines'),
  ]).toEqual([
    '<29>vm1: state: primary, frozen, generation 2\n',
    '<29>vm1: fencing: waiting for n2\n',
    '<29>vm1: promoted (mode: hot, generation: 3)\n',
    '<28>vm1: protection: frozen: lost\n',
    '<28>vm1: unprotected (evidence: the peer is fenced)\n',
    '<27>vm1: two\\u{a}<0>lines\n',
  ]);
});

test('other log entries stay out of syslog', () => {
  expect(line(30, 'engine event', { event: { event: 'peer-silent', generation: 1 } })).toBeUndefined();
  expect(line(40, 'attrd_updater failed', { attribute: 'master-vm1' })).toBeUndefined();
  expect(syslogLine('not JSON')).toBeUndefined();
});
