import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { withEngine } from '../../src/engine/client.js';

test.for([
  ['has only stalled with its host', [40_000, 3], 3],
  ['is stuck', [40_000, 41_000], 41_000],
] as const)('the status tells whether the data thread %s', async ([, answers, expected]) => {
  const replies = await readFile(new URL('../contract/control/replies.json', import.meta.url), 'utf8');
  const [{ ok }] = JSON.parse(replies) as [{ ok: { status: object } }];
  const folder = await mkdtemp('/tmp/kemari-client-');
  let id = 0;
  const server = createServer((socket) => {
    socket.on('data', () => {
      const status = { ...ok.status, data_thread_idle_ms: answers[id++] };
      socket.write(`${JSON.stringify({ v: 1, id, ok: { status } })}\n`);
    });
  }).listen(`${folder}/sock`);
  onTestFinished(async () => {
    server.close();
    await rm(folder, { recursive: true });
  });
  const status = await withEngine(`${folder}/sock`, (engine) => engine.status());
  expect(status.data_thread_idle_ms).toBe(expected);
});
