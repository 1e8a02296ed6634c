import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createConnection, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import { AgentWatch, pingAgent, type PingResult } from '../../../src/supervisor/health/agent-watch.js';

test.each<[string, PingResult[], boolean, boolean]>([
  ['an agent that stops answering', ['answered', 'silent', 'silent', 'silent'], true, true],
  ['an agent that answers again', ['answered', 'silent', 'silent', 'silent', 'answered'], true, false],
  ['an agent that never ran', ['silent', 'silent', 'silent', 'silent'], true, false],
  ['a socket in use', ['answered', 'busy', 'busy', 'busy'], true, false],
  ['output that is suspended during the request', ['answered', 'silent', 'silent', 'silent'], false, false],
  ['a long freeze', ['frozen', 'frozen', 'busy', 'frozen'], true, true],
  ['two short freezes', ['frozen', 'frozen', 'answered', 'frozen', 'frozen'], true, false],
  ['a thaw after a long freeze', ['frozen', 'frozen', 'frozen', 'answered'], true, false],
])('%s', async (_, results, keepsFlowing, isReported) => {
  let isFlowing = true;
  const watch = new AgentWatch('/agent.sock', () => {
    isFlowing = keepsFlowing;
    return Promise.resolve(results.shift() ?? 'busy');
  });
  for (let now = 0; results.length > 0; now += limits.agent_ping_ms) {
    isFlowing = true;
    await watch.check(() => isFlowing, now);
  }
  expect(watch.problem !== undefined).toBe(isReported);
});

async function agentSocket(onClient: (socket: Socket) => void): Promise<string> {
  const folder = await mkdtemp('/tmp/kemari-agent-');
  const path = join(folder, 'agent.sock');
  const server = createServer(onClient);
  await once(server.listen(path), 'listening');
  onTestFinished(async () => {
    server.close();
    await rm(folder, { recursive: true });
  });
  return path;
}

test('the request tells an answer from silence, and is not sent while another client is connected', async () => {
  expect(await pingAgent(await agentSocket((socket) => socket.resume()), 50)).toBe('silent');
  const path = await agentSocket((socket) => socket.pipe(socket));
  const other = createConnection(path);
  await once(other, 'connect');
  expect(await pingAgent(path)).toBe('busy');
  other.destroy();
  expect(await pingAgent(await agentSocket((socket) => socket.pipe(socket)), 60_000)).toBe('answered');
});

test.each([
  ['{"return": "frozen"}', 'frozen'],
  ['{"return": "thawed"}', 'answered'],
  ['{"error": {"class": "CommandNotFound", "desc": "frozen"}}', 'answered'],
])('the freeze status %s gives the result %s', async (status, result) => {
  const path = await agentSocket((socket) => {
    // A late reply to an earlier client comes first.
    socket.write('{"return": "frozen"}\n');
    createInterface(socket).on('line', (line) => {
      socket.write(`${line.includes('guest-fsfreeze-status') ? status : line}\n`);
    });
  });
  expect(await pingAgent(path, 60_000)).toBe(result);
});
