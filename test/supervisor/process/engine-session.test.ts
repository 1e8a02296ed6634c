// A stall of the host stops the supervisor and the engine alike, and either of them may continue first.
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import { pathsOf } from '../../../src/common/paths.js';
import { identify } from '../../../src/common/process-identity.js';
import { EngineSession } from '../../../src/supervisor/process/engine-session.js';

const stall = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

test('a stall after a failed reconnection does not lose the engine', async () => {
  const folder = await mkdtemp('/tmp/kemari-session-');
  const paths = { ...pathsOf('vm1', {}), engine_socket: `${folder}/engine.sock` };
  const server = createServer((socket) => {
    socket.on('data', () => socket.write('{"v":1,"id":1,"ok":{}}\n'));
  }).listen(paths.engine_socket);
  const connected = once(server, 'connection');
  const engine = identify(process.pid);
  if (!engine) throw new Error('this process has no identity');
  const owner = { onEvent: () => undefined, onLost: (reason: Error) => server.emit('error', reason) };
  const session = await EngineSession.attach(engine, undefined, paths, owner, pino({ level: 'silent' }));
  onTestFinished(async () => {
    session.expectEnd();
    server.close();
    await rm(folder, { recursive: true });
  });
  const reconnected = once(server, 'connection');
  server.close();
  ((await connected) as [Socket])[0].destroy();
  await sleep(100);
  stall(limits.engine_reconnect_ms);
  await sleep(100);
  server.listen(paths.engine_socket);
  await expect(reconnected).resolves.toHaveLength(1);
});
