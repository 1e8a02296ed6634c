// The text of the messages, and their way to a mock sendmail and a mock program.
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { Notice } from '../../src/alert/decide.js';
import { deliver } from '../../src/alert/deliver.js';
import { messageOfNotice, type Message } from '../../src/alert/message.js';
import { parseRecipient } from '../../src/alert/recipient.js';
import type { HistoryEvent } from '../../src/history/events.js';
import type { Protection } from '../../src/monitoring/overview.js';
import { at, coldBoot, failover, period } from './events.js';

const ADDRESS = parseRecipient('ops@example.com');
const UNPROTECTED: Protection = {
  protected: false,
  state: 'unprotected',
  since_ms: at(0),
  reason: 'n1 is offline',
  next_step: 'start n1',
  primary: 'n2',
  nodes: [],
};

function message(
  events: HistoryEvent[],
  status: Partial<Protection> = {},
  kind: Notice['kind'] = 'incident',
): Message {
  const notice: Notice = { kind, events, told: { severity: 'none', until_ms: 0 } };
  return messageOfNotice(notice, { resource: 'vm1', protection: { ...UNPROTECTED, ...status } }, at(100));
}

let folder: string;
beforeEach(async () => {
  folder = await mkdtemp('/tmp/kemari-alert-');
  // No real sendmail is within reach.
  vi.stubEnv('PATH', folder);
});
afterEach(async () => {
  vi.unstubAllEnvs();
  await rm(folder, { recursive: true });
});

async function mock(name: string, script = `printf '%s\\0' "$@" >args; cat >input`): Promise<string> {
  const path = join(folder, name);
  await writeFile(path, `#!/bin/sh\nPATH=/usr/bin:/bin\ncd ${folder}\n${script}\n`, { mode: 0o755 });
  return path;
}

const read = (name: string) => readFile(join(folder, name), 'utf8');
const readArguments = async () => (await read('args')).split('\0').slice(0, -1);
const decode = (text: string) => Buffer.from(text, 'base64').toString();

test('a failover gives a plain mail with its gap, the reason and the next step', async () => {
  await mock('sendmail');
  await deliver(ADDRESS, message([failover(0), period(0)]));
  expect(await readArguments()).toEqual(['-i', 'ops@example.com']);
  expect(await read('input')).toBe(`To: ops@example.com
Subject: Kemari: vm1 failed over to n2
Auto-Submitted: auto-generated
MIME-Version: 1.0
Content-Type: text/plain; charset=UTF-8
Content-Transfer-Encoding: 7bit

vm1 failed over to n2.

2027-01-03 02:00:00Z  failover from n1 to n2, gap 3.4 s: n1 stopped responding
2027-01-03 02:00:00Z  unprotected on n2, until now: n1 left the cluster

The status at 2027-01-03 02:01:40Z:
vm1: NOT PROTECTED since 2027-01-03 02:00:00Z
  reason       n1 is offline
  next step    start n1
`);
});

test.each<[string, Message]>([
  ['vm1 had a cold boot on n2', message([coldBoot(0), failover(9)])],
  ['vm1 lost its protection', message([period(0)])],
  ['vm1 is down', message([failover(0)], { state: 'down', primary: null })],
  ['vm1 may be down', message([], { state: 'unknown', primary: null })],
])('the subject "%s"', (expected, { subject }) => {
  expect(subject).toBe(`Kemari: ${expected}`);
});

test('the last message has the length of a period whose end is not published yet', () => {
  const status = { protected: true, state: 'protected', since_ms: at(75) } as const;
  expect(message([period(0)], status, 'protected').body).toContain('unprotected on n2, for 75 s');
});

const NAMES = [
  'n2\r\nBcc: other@example.com\n\n.\n',
  '-oQ/tmp $(touch ran) `touch ran`; touch ran',
  '=?UTF-8?B?eA==?=',
  `büro 漢${'😀'.repeat(40)}`,
  'n'.repeat(1200),
  'n2\0\u001b[2J\u202e',
];
const withName = (name: string) => message([{ ...failover(0, name), cause: name }], { reason: name });

test.each(NAMES)('name %# stays text in a mail', async (name) => {
  await mock('sendmail');
  const sent = withName(name);
  await deliver(ADDRESS, sent);
  expect(await readArguments()).toEqual(['-i', 'ops@example.com']);
  const mail = await read('input');
  const head = mail.slice(0, mail.indexOf('\n\n'));
  const body = mail.slice(head.length + 2);
  expect(mail).toMatch(/^(?:[ -~]{0,998}\n)+$/);
  expect(head).toMatch(/^(?:.{1,76}(?:\n|$))+$/);
  expect(head.match(/^\S+/gm)?.join(' ')).toBe(
    'To: Subject: Auto-Submitted: MIME-Version: Content-Type: Content-Transfer-Encoding:',
  );
  const subject = /^Subject: (.*(?:\n .*)*)/m.exec(head)?.[1];
  expect(subject?.replace(/\s*=\?UTF-8\?B\?(.*?)\?=/g, (_all, word: string) => decode(word))).toBe(
    sent.subject,
  );
  expect(head.endsWith('base64') ? decode(body).replaceAll('\r\n', '\n') : body).toBe(sent.body);
});

test.each(NAMES)('name %# stays text in the arguments of a program', async (name) => {
  const sent = withName(name);
  await deliver(parseRecipient(await mock('page me; now')), sent);
  expect(await readArguments()).toEqual(['incident', 'vm1', sent.subject, sent.body]);
  expect(sent.subject).not.toMatch(/\p{C}/u);
  expect(sent.body.split('\n')).toHaveLength(withName('n2').body.split('\n').length);
  await expect(read('ran')).rejects.toThrow('ENOENT');
});

test.each(['root', "o'brien+vm@mail.example.com"])('%s is an address', (value) => {
  expect(parseRecipient(value).kind).toBe('address');
});

test.each([
  '-oQ/tmp',
  'a@example.com,b@example.com',
  'a@example.com b@example.com',
  'a@example.com\nBcc: b@example.com',
  'a@example.com\n',
  'Ops <ops@example.com>',
  '|program',
  'bin/page',
  '/bin/page\nme',
])('the recipient %j is refused', (value) => {
  expect(() => parseRecipient(value)).toThrow(/neither one mail address nor .*pcs alert recipient update/s);
});

test('an alert without a recipient gets the command that adds one', () => {
  expect(() => parseRecipient()).toThrow('pcs alert recipient add');
});

test.each([
  [undefined, 'sendmail cannot be run (ENOENT)'],
  ['exit 75', 'sendmail exited with 75'],
  ['kill -KILL $$', 'sendmail was killed by SIGKILL'],
])('a sendmail that does %j gives an error', async (script, problem) => {
  if (script) await mock('sendmail', script);
  await expect(deliver(ADDRESS, message([]))).rejects.toThrow(
    `failed to send "Kemari: vm1 lost its protection" to ops@example.com: ${problem}; check that`,
  );
});

test('a program that hangs is killed with its children', async () => {
  const program = await mock('page', 'sleep 60 & echo $! >child; wait');
  await expect(deliver(parseRecipient(program), message([]), 2000)).rejects.toThrow('took more than 2000 ms');
  const status = `/proc/${(await read('child')).trim()}/status`;
  await expect.poll(() => readFile(status, 'utf8').catch(() => 'gone')).toMatch(/^gone$|zombie/);
});
