import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { readChangeRecord } from '../../src/disks/change-record.js';

/** Returns a socket that answers each request with `reply`, or only disconnects. */
async function engine(reply?: object): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-record-'));
  const server = createServer((client) => {
    client.once('data', () => client.end(reply ? `${JSON.stringify({ v: 1, ...reply })}\n` : ''));
  });
  onTestFinished(async () => {
    server.close();
    await rm(folder, { recursive: true, force: true });
  });
  await once(server.listen(join(folder, 'disks.sock')), 'listening');
  return join(folder, 'disks.sock');
}

test.each([
  ['failed to read the change record: the VM has stopped', { id: 1, error: 'the VM has stopped' }],
  ['the engine did not answer', undefined],
])('an incremental backup is refused: %s', async (message, reply) => {
  await expect(readChangeRecord(await engine(reply))).rejects.toThrow(message);
});
