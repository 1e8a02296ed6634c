import { once } from 'node:events';
import { chmod, mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { execa } from 'execa';
import { expect, inject, onTestFinished, test } from 'vitest';
import { defaultKeyFiles } from '../../src/cli/witness.js';
import { WitnessClient } from '../../src/witness/client.js';
import { makeWitnessKey, readWitnessKey } from '../../src/witness/key.js';

const kemari = (...words: string[]) =>
  execa(process.execPath, [inject('kemari'), ...words], { reject: false });

async function temporaryFolder(): Promise<string> {
  const folder = await mkdtemp('/tmp/kemari-witness-');
  onTestFinished(() => rm(folder, { recursive: true }));
  return folder;
}

/** Starts a witness on a free loopback port. */
async function start(...files: string[]) {
  const child = kemari(
    'witness',
    '--listen',
    '127.0.0.1',
    '--port',
    '0',
    ...files.flatMap((file) => ['--key', file]),
  );
  onTestFinished(() => void child.kill('SIGKILL'));
  const [line] = (await once(createInterface(child.stderr), 'line')) as [string];
  const { port } = JSON.parse(line) as { port: number };
  return { child, endpoint: { address: '127.0.0.1', port } };
}

test('keygen --witness creates a private key once, and does not print it', async () => {
  const path = join(await temporaryFolder(), 'etc/witness.key');
  const { exitCode, stdout } = await kemari('keygen', '--witness', path);
  const { id, secret } = await readWitnessKey(path);
  expect(exitCode).toBe(0);
  expect((await stat(path)).mode & 0o7777).toBe(0o600);
  expect(stdout).toContain(id);
  expect(stdout).not.toContain(secret.toString('hex'));
  expect((await kemari('keygen', '--witness', path)).stderr).toContain(`${path} already exists`);
  const replaced = await kemari('keygen', '--witness', '--force', '--json', path);
  expect(JSON.parse(replaced.stdout)).toEqual({ key: path, fingerprint: (await readWitnessKey(path)).id });
  expect(replaced.stdout).not.toContain(id);
});

test('the witness serves each key without root, refuses a used port, and exits with 0 on SIGTERM', async () => {
  const folder = await temporaryFolder();
  const files = [join(folder, 'a.key'), join(folder, 'b.key')] as const;
  const keys = await Promise.all(files.map((file) => makeWitnessKey(file, false)));
  const { child, endpoint } = await start(...files);
  for (const key of keys) expect(await new WitnessClient().ping(endpoint, key)).toBe(true);
  const status = await readFile(`/proc/${child.pid ?? ''}/status`, 'utf8');
  expect(status).toMatch(/^Uid:(\t[1-9]\d*){4}$/m);
  expect(status).toMatch(/^CapPrm:\t0+$/m);

  const second = await kemari(
    'witness',
    '--listen',
    '127.0.0.1',
    '--port',
    `${endpoint.port}`,
    '--key',
    files[0],
  );
  expect(second.exitCode).toBe(1);
  expect(second.stderr).toContain(`UDP port ${endpoint.port} (EADDRINUSE): stop the program`);

  child.kill('SIGTERM');
  expect(await child).toMatchObject({ exitCode: 0, stdout: '' });
});

test('the witness reports invalid options and unusable keys', async () => {
  const folder = await temporaryFolder();
  const [exposed, invalid] = [join(folder, 'exposed.key'), join(folder, 'invalid.key')];
  await makeWitnessKey(exposed, false);
  await chmod(exposed, 0o644);
  await writeFile(invalid, 'secret', { mode: 0o600 });
  const loopback = ['--listen', '127.0.0.1', '--port', '0', '--key'];
  const cases = [
    [['--listen', '127.0.0.1:7899'], 3, 'invalid --listen "127.0.0.1:7899"'],
    [['--port', '65536'], 3, 'invalid --port "65536"'],
    [[...loopback, join(folder, 'missing.key')], 5, 'missing.key does not exist: copy it from a node'],
    [[...loopback, exposed], 5, `${exposed} is not private`],
    [[...loopback, invalid], 5, `${invalid} is invalid`],
  ] as const;
  await Promise.all(
    cases.map(async ([options, code, message]) => {
      const { exitCode, stderr } = await kemari('witness', ...options);
      expect([exitCode, stderr]).toEqual([code, expect.stringContaining(message)]);
    }),
  );
});

test('witness.key is optional only if witness.d has a key', async () => {
  const folder = await temporaryFolder();
  const [main, other] = [join(folder, 'witness.key'), join(folder, 'witness.d/b.key')];
  expect(await defaultKeyFiles(main)).toEqual([main]);
  await mkdir(join(folder, 'witness.d'));
  for (const file of [other, `${other}.old`]) await writeFile(file, '');
  expect(await defaultKeyFiles(main)).toEqual([other]);
  await writeFile(main, '');
  expect(await defaultKeyFiles(main)).toEqual([main, other]);
});
