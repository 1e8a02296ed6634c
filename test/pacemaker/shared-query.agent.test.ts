import { once } from 'node:events';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { build } from 'esbuild';
import { execa } from 'execa';
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { eventually } from '../fixtures/eventually.js';
import { PROJECT } from '../lab/project.js';

/** No test waits this long. */
const TIMEOUT_MS = 600_000;

/** Prints the state at its start. Some states are faults. */
const TOOL = `#!/bin/sh
cd "\${0%/*}"
read -r state <state
echo "$state" >>runs
case $state in
hangs) exec sleep 600 ;;
fails) echo partial; exit 1 ;;
slow*) sleep 1 ;;
esac
echo "$state"
`;

interface Reader {
  readonly pid: number;
  /** @param signal the reader sends it to itself while it runs the tool */
  ask(signal?: NodeJS.Signals): Promise<string | undefined>;
}

let bundles: string;
let folder: string;

beforeAll(async () => {
  // The bundle finds its packages from here.
  await mkdir(join(PROJECT, 'cache'), { recursive: true });
  bundles = await mkdtemp(join(PROJECT, 'cache/query-reader-'));
  await build({
    entryPoints: [join(PROJECT, 'test/fixtures/query-reader.ts')],
    outfile: join(bundles, 'reader.mjs'),
    bundle: true,
    platform: 'node',
    format: 'esm',
    packages: 'external',
  });
});
afterAll(() => rm(bundles, { recursive: true }));

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'kemari-query-'));
  for (const vm of ['vm1', 'vm2']) await mkdir(join(folder, 'run', vm), { recursive: true });
  await writeFile(join(folder, 'tool'), TOOL, { mode: 0o755 });
  await writeFile(join(folder, 'runs'), '');
  await setState('old');
  return () => rm(folder, { recursive: true, maxRetries: 3 });
});

const setState = (state: string): Promise<void> => writeFile(join(folder, 'state'), `${state}\n`);
const runs = async (): Promise<string[]> => (await readFile(join(folder, 'runs'), 'utf8')).match(/.+/g) ?? [];

async function sockets(): Promise<string[]> {
  const names = await readdir(join(folder, 'run'));
  return names.filter((name) => name.startsWith('.')).map((name) => join(folder, 'run', name));
}

function startReader(timeout_ms = TIMEOUT_MS, run_root = join(folder, 'run')): Reader {
  const args = [join(bundles, 'reader.mjs'), run_root, join(folder, 'tool'), `${timeout_ms}`];
  const child = execa(process.execPath, args, { reject: false, buffer: false, stderr: 'inherit' });
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await child;
  });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    pid: child.pid ?? NaN,
    async ask(signal) {
      child.stdin.write(`${signal ?? ''}\n`);
      return (await lines.next()).value as string | undefined;
    },
  };
}

/** Returns a reader that has stopped while it listens and while its tool reads the present state. */
async function stoppedReader(): Promise<{ pid: number; answer: Promise<string | undefined> }> {
  const reader = startReader();
  const before = (await runs()).length;
  const answer = reader.ask('SIGSTOP');
  const isStopped = async () => (await readFile(`/proc/${reader.pid}/stat`, 'utf8')).includes(') T ');
  await eventually('the stop', async () => (await isStopped()) && (await runs()).length > before);
  return { pid: reader.pid, answer };
}

/** Returns a reader whose process has started, so that its next question follows at once. */
async function readyReader(): Promise<Reader> {
  const reader = startReader();
  await reader.ask();
  await eventually('the end of its query', async () => (await sockets()).length === 0);
  return reader;
}

async function awaitConnection(): Promise<void> {
  const [path = ''] = await sockets();
  // The kernel lists the path for the listener and for each connection. A reader that has given up has removed the file.
  const isConnected = async () =>
    (await readFile('/proc/net/unix', 'utf8')).split(path).length > 2 || (await runs()).includes('new');
  await eventually('the connection', isConnected);
}

test('readers that ask together share runs, and each sees the state at its question', async () => {
  const readers = Array.from({ length: 4 }, () => startReader());
  const rounds = 20;
  for (let round = 0; round < rounds; round += 1) {
    await setState(`${round}`);
    expect(await Promise.all(readers.map((reader) => reader.ask()))).toEqual(readers.map(() => `${round}`));
  }
  expect((await runs()).length).toBeLessThan(rounds * readers.length);
  await eventually('the removal of the socket', async () => (await sockets()).length === 0);
});

test('a reader never gets the answer of a run that has begun before its question', async () => {
  const reader = await readyReader();
  await setState('slow');
  const first = await stoppedReader();
  await setState('new');
  const answer = reader.ask();
  await awaitConnection();
  process.kill(first.pid, 'SIGCONT');
  expect(await Promise.all([first.answer, answer])).toEqual(['slow', 'new']);
});

test('a stopped reader holds up no other, and gets its own answer when it continues', async () => {
  const first = await stoppedReader();
  await setState('new');
  expect(await startReader().ask()).toBe('new');
  await eventually('the removal of its socket', async () => (await sockets()).length === 0);
  process.kill(first.pid, 'SIGCONT');
  expect(await first.answer).toBe('old');
});

test('a reader runs the tool itself if the one that it waits for is killed', async () => {
  const reader = await readyReader();
  const first = await stoppedReader();
  await setState('new');
  const answer = reader.ask();
  await awaitConnection();
  process.kill(first.pid, 'SIGKILL');
  expect(await answer).toBe('new');
});

/** Returns the path of a socket that a killed reader has left. */
async function abandonedSocket(): Promise<string> {
  expect(await startReader().ask('SIGKILL')).toBeUndefined();
  await eventually('its run', async () => (await runs()).length > 0);
  await setState('new');
  const [path = ''] = await sockets();
  expect(path).not.toBe('');
  return path;
}

test('the socket of a killed reader is replaced', async () => {
  await abandonedSocket();
  expect(await startReader().ask()).toBe('new');
  await eventually('the removal of the socket', async () => (await sockets()).length === 0);
});

test.for([
  ['is cut short', '{"key":"","output":"ol'],
  ['belongs to another query', '{"key":"other","output":"old"}'],
] as const)('an answer that %s is ignored', async ([, answer]) => {
  const path = await abandonedSocket();
  await rm(path);
  const server = createServer((socket) => socket.end(answer)).listen(path);
  onTestFinished(() => void server.close());
  const connection = once(server, 'connection');
  expect(await startReader().ask()).toBe('new');
  await connection;
});

test('a path that cannot be replaced only ends the sharing', async () => {
  const path = await abandonedSocket();
  await rm(path);
  await mkdir(path);
  expect(await startReader().ask()).toBe('new');
});

test('a directory that takes no socket only ends the sharing', async () => {
  expect(await startReader(TIMEOUT_MS, '/proc/sys').ask()).toBe('old');
});

test.for([
  ['fails', 'failure', TIMEOUT_MS],
  ['hangs', 'timeout', 1000],
] as const)('a tool that %s gives each reader its own %s', async ([state, expected, timeout_ms]) => {
  const readers = [startReader(timeout_ms), startReader(timeout_ms), startReader(timeout_ms)];
  await Promise.all(readers.map((reader) => reader.ask()));
  await setState(state);
  expect(await Promise.all(readers.map((reader) => reader.ask()))).toEqual(readers.map(() => expected));
});

test('a run that hangs does not hold up a later question', async () => {
  const reader = await readyReader();
  await setState('hangs');
  const first = await stoppedReader();
  await setState('new');
  const answer = reader.ask();
  await awaitConnection();
  process.kill(first.pid, 'SIGCONT');
  expect(await answer).toBe('new');
  // On this signal, the reader also ends its tool.
  process.kill(first.pid, 'SIGTERM');
  expect(await first.answer).toBeUndefined();
});
