import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../src/common/limits.js';
import { LineChannel, lineSplitter } from '../../src/common/line-channel.js';

async function peer(
  onData: (socket: Socket, text: string) => void,
  open = (path: string) => LineChannel.open(path, 'the peer', 5_000),
): Promise<LineChannel> {
  const folder = await mkdtemp('/tmp/kemari-channel-');
  const path = join(folder, 'sock');
  const server = createServer((socket) => {
    socket.setEncoding('utf8');
    socket.on('error', () => undefined);
    socket.on('data', (text) => {
      onData(socket, text.toString());
    });
  });
  await new Promise<void>((resolve) => server.listen(path, resolve));
  const channel = await open(path);
  onTestFinished(async () => {
    channel.close();
    server.close();
    await rm(folder, { recursive: true });
  });
  return channel;
}

test('fragmented and reordered replies are matched to their requests', async () => {
  const ids: number[] = [];
  const channel = await peer((socket, text) => {
    for (const line of text.trim().split('\n')) ids.push((JSON.parse(line) as { id: number }).id);
    if (ids.length < 2) return;
    const answers = ids
      .reverse()
      .map((id) => `{"v":1,"id":${id},"ok":{"n":${id}}}\n`)
      .join('');
    socket.write(answers.slice(0, 10));
    setTimeout(() => socket.write(answers.slice(10)), 10);
  });
  const answers = await Promise.all([channel.request({}, 5_000), channel.request({}, 5_000)]);
  expect(answers.map((answer) => answer['ok'])).toEqual([{ n: 1 }, { n: 2 }]);
});

test('a stalled client reads a waiting reply before it times out', async () => {
  const stall = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60);
  let server: Socket | undefined;
  const channel = await peer(
    (socket) => {
      server = socket;
      socket.write('{"v":1,"id":1,"ok":{}}\n');
    },
    (path) => {
      const opened = LineChannel.open(path, 'the peer', 20);
      stall();
      return opened;
    },
  );
  await channel.request({}, 5_000);
  await setImmediate();
  const reply = channel.request({}, 20);
  server?.write('{"v":1,"id":2,"ok":{}}\n');
  stall();
  expect(await reply).toMatchObject({ id: 2 });
});

test('a server that has stalled with its client gets time to answer', async () => {
  const channel = await peer((socket) => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_100);
    setTimeout(() => socket.write('{"v":1,"id":1,"ok":{}}\n'), 50);
  });
  expect(await channel.request({}, 1_000)).toMatchObject({ id: 1 });
});

test('a closed connection fails all requests', async () => {
  const channel = await peer((socket) => {
    socket.destroy();
  });
  await expect(channel.request({}, 5_000)).rejects.toMatchObject({ code: 'not-running' });
  await expect(channel.request({}, 5_000)).rejects.toMatchObject({ code: 'not-running' });
});

test.each([
  ['no JSON', 'hello\n'],
  ['no object', '[1]\n'],
  ['another version', '{"v":2,"id":1,"ok":{}}\n'],
  ['no end of line', 'x'.repeat(limits.line_bytes + 1)],
])('a reply with %s is a protocol error', async (_, text) => {
  const channel = await peer((socket) => {
    socket.write(text);
  });
  await expect(channel.request({}, 5_000)).rejects.toMatchObject({ code: 'protocol' });
});

test('the channel remains usable after a timeout', async () => {
  let asked = 0;
  const channel = await peer((socket, text) => {
    asked += 1;
    const { id } = JSON.parse(text) as { id: number };
    if (asked === 2) socket.write(`{"v":1,"id":${id},"ok":{}}\n`);
  });
  await expect(channel.request({}, 50)).rejects.toMatchObject({ code: 'timeout' });
  expect(await channel.request({}, 5_000)).toMatchObject({ ok: {} });
});

test('line splitting does not depend on chunk boundaries', () => {
  const stream = Buffer.from('one\nzwölf\n\nthree\n');
  for (let size = 1; size <= stream.length; size += 1) {
    const lines: string[] = [];
    const split = lineSplitter(
      (line) => lines.push(line),
      () => undefined,
    );
    for (let at = 0; at < stream.length; at += size) split(stream.subarray(at, at + size));
    expect(lines).toEqual(['one', 'zwölf', 'three']);
  }
});

test('a reply close to the size limit arrives intact', async () => {
  const ok = 'x'.repeat(limits.line_bytes - 100);
  const channel = await peer((socket) => socket.write(`${JSON.stringify({ v: 1, id: 1, ok })}\n`));
  expect(await channel.request({}, 5_000)).toMatchObject({ ok });
});

test('a connection that closes within a line fails the request', async () => {
  const channel = await peer((socket) => socket.end('half'));
  await expect(channel.request({}, 5_000)).rejects.toMatchObject({ code: 'not-running' });
});

test.each(['/nowhere/sock', `/tmp/${'long'.repeat(50)}`])(
  'a missing socket is reported as not running (%#)',
  async (path) => {
    await expect(LineChannel.open(path, 'the peer', 5_000)).rejects.toMatchObject({
      code: 'not-running',
      message: `the peer does not listen on ${path}`,
    });
  },
);
