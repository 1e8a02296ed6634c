import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, onTestFinished, test, vi } from 'vitest';
import { FileSystemFreeze, requireFreezable } from '../../../src/supervisor/freeze/file-system-freeze.js';
import { pingAgent } from '../../../src/supervisor/health/agent-watch.js';

const WAIT = { timeout: 60_000 };

/** A guest with an agent, and the cluster's reminder. */
async function setUp(lease_ms = 600_000) {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-freeze-'));
  const path = join(folder, 'agent.sock');
  const world = { frozen: false, reminded: false, dropsReply: false, clusterIsDown: false };
  const server = createServer((socket) => {
    socket.on('error', () => undefined);
    // The remains of a reply to an earlier client.
    socket.write('{"return": 7}\n{"retu');
    createInterface({ input: socket }).on('line', (line) => {
      const request = JSON.parse(line.slice(line.indexOf('{'))) as {
        execute: string;
        arguments?: { id: number };
      };
      const reply = (value: unknown) => socket.write(`${JSON.stringify({ return: value })}\n`);
      if (request.arguments) {
        socket.write(Uint8Array.of(0xff));
        reply(request.arguments.id);
      } else if (request.execute === 'guest-fsfreeze-status') reply(world.frozen ? 'frozen' : 'thawed');
      else {
        world.frozen = request.execute === 'guest-fsfreeze-freeze';
        if (world.frozen && world.dropsReply) socket.destroy();
        else reply(2);
      }
    });
  });
  await new Promise<void>((resolve) => server.listen(path, resolve));
  onTestFinished(async () => {
    server.close();
    await rm(folder, { recursive: true });
  });
  const remind = (value: boolean) => () =>
    world.clusterIsDown
      ? Promise.reject(new Error('no cluster'))
      : Promise.resolve(void (world.reminded = value));
  const supervisor = () =>
    new FileSystemFreeze(
      {
        socket: () => Promise.resolve(path),
        reminder: { set: remind(true), clear: remind(false), isSet: () => Promise.resolve(world.reminded) },
        log: { info: () => undefined, warn: () => undefined },
      },
      { reply_ms: 60_000, command_ms: 60_000, lease_ms, retry_ms: 1 },
    );
  const thawed = (tick: () => void) =>
    vi.waitFor(() => {
      tick();
      expect(world).toMatchObject({ frozen: false, reminded: false });
    }, WAIT);
  return { world, supervisor, thawed, path };
}

test('the reminder is set exactly while the guest is frozen', async () => {
  const { world, supervisor } = await setUp();
  const freeze = supervisor();
  expect(await freeze.freeze()).toBe(2);
  freeze.tick(true);
  await expect(freeze.freeze()).rejects.toThrow(/another backup/);
  expect(world).toMatchObject({ frozen: true, reminded: true });
  expect(await freeze.thaw()).toBe(true);
  expect(world).toMatchObject({ frozen: false, reminded: false });
});

test('the check of the guest agent does not see the freeze of a backup', async () => {
  const { supervisor, path } = await setUp();
  const freeze = supervisor();
  await freeze.freeze();
  expect(await pingAgent(path)).toBe('busy');
  await freeze.thaw();
});

test('an expired lease thaws the guest, and the late caller learns of it', async () => {
  const { supervisor, thawed } = await setUp(1);
  const freeze = supervisor();
  await freeze.freeze();
  await thawed(() => undefined);
  expect(await freeze.thaw()).toBe(false);
});

test.each(['this', 'another'])('%s supervisor thaws the guest after a lost reply', async (which) => {
  const { world, supervisor, thawed } = await setUp();
  const first = supervisor();
  world.dropsReply = true;
  await expect(first.freeze()).rejects.toThrow(/closed/);
  expect(world.frozen).toBe(true);
  const next = which === 'this' ? first : supervisor();
  await thawed(() => {
    next.tick(true);
  });
});

test('the guest is not frozen without a reminder', async () => {
  const { world, supervisor } = await setUp();
  world.clusterIsDown = true;
  await expect(supervisor().freeze()).rejects.toThrow('no cluster');
  expect(world.frozen).toBe(false);
});

test('a freeze by another program is left alone', async () => {
  const { world, supervisor } = await setUp();
  const freeze = supervisor();
  world.frozen = true;
  freeze.tick(true);
  await expect(freeze.freeze()).rejects.toThrow(/another program/);
  expect([await freeze.thaw(), world.frozen]).toEqual([false, true]);
});

test.each(['cooperative', 'unavailable'])('a Xen guest whose suspend is %s is not frozen', (suspend) => {
  expect(() => {
    requireFreezable({ suspend });
  }).toThrow('boot Linux with nopv');
  for (const engine of [{}, { suspend: 'transparent' }]) requireFreezable(engine);
});
