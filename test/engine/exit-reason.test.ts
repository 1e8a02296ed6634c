import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { logSize, readExitReason } from '../../src/engine/exit-reason.js';

function line(message: string): string {
  return `${JSON.stringify({ level: 'ERROR', message, code: 'guest-lost' })}\n`;
}

async function emptyLog(): Promise<string> {
  const folder = await mkdtemp('/tmp/kemari-log-');
  onTestFinished(() => rm(folder, { recursive: true }));
  return join(folder, 'vm1.engine.log');
}

test('the exit reason of an earlier engine is ignored', async () => {
  const log = await emptyLog();
  await writeFile(log, line('an earlier end'));
  const offset = logSize(log);
  expect(readExitReason(log, offset)).toBeUndefined();
  await writeFile(log, line('this end'), { flag: 'a' });
  expect(readExitReason(log, offset)).toEqual({ message: 'this end', code: 'guest-lost' });
});

test('the exit reason is found after a copytruncate rotation', async () => {
  const log = await emptyLog();
  await writeFile(log, line('an earlier end').repeat(10));
  const offset = logSize(log);
  await writeFile(log, line('this end'));
  expect(readExitReason(log, offset)).toEqual({ message: 'this end', code: 'guest-lost' });
});
