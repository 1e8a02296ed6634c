import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { deflateSync } from 'node:zlib';
import { expect, onTestFinished, test } from 'vitest';
import { fromAttribute, loadEvents, saveEvents, toAttribute } from '../../src/history/record.js';
import { backup, failover } from './samples.js';

async function pathsWith(content?: string) {
  const state_dir = await mkdtemp('/tmp/kemari-history-');
  onTestFinished(() => rm(state_dir, { recursive: true }));
  if (content !== undefined) await writeFile(`${state_dir}/history.json`, content);
  return { resource: 'vm1', state_dir };
}

test('the file and the attribute keep every field, and any text', async () => {
  const events = [failover(1), { ...backup(2), cause: '/srv/"é"\n<&>\\u0041' }];
  const paths = await pathsWith();
  await saveEvents(paths, events);
  expect(await loadEvents(paths)).toEqual(events);
  expect(fromAttribute(toAttribute(events))).toEqual(events);
});

test.for([undefined, '', '{"version":1,"events":[{"kind":"ba', '\0\0\0', 'null', '{"version":1}'])(
  'the file %j has no events',
  async (content) => {
    expect(await loadEvents(await pathsWith(content))).toEqual([]);
  },
);

test('an unknown or invalid event does not discard the others', async () => {
  const events = [{ kind: 'later' }, { ...backup(1), time_ms: 1e20 }, backup(2)];
  expect(await loadEvents(await pathsWith(JSON.stringify({ version: 1, events })))).toEqual([backup(2)]);
});

test('a damaged or oversized attribute has no events', () => {
  const large = deflateSync(Buffer.alloc(50_000_000)).toString('base64');
  for (const value of ['text', toAttribute([backup(1)]).slice(0, 30), large])
    expect(fromAttribute(value)).toEqual([]);
});

test('long causes make the attribute omit the oldest events', () => {
  const cause = () => randomBytes(225).toString('base64');
  const events = Array.from({ length: 100 }, (_, at) => ({
    ...(at % 2 ? backup(at) : failover(at)),
    cause: cause(),
  }));
  const value = toAttribute(events);
  expect(value.length).toBeLessThanOrEqual(16_384);
  expect(fromAttribute(value).at(-1)).toEqual(events.at(-1));
});
