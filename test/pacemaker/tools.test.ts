import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../src/common/limits.js';
import { fencersOf, tool } from '../../src/pacemaker/tools.js';

test('the fence devices of a node are listed although the fencer waits for a slow device', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-fencer-'));
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await rm(folder, { recursive: true });
  });
  const script = `#!/bin/sh
sleep ${(limits.cluster_tool_ms + 200) / 1000}
echo '<pacemaker-result><list><item name="device">ipmi</item></list></pacemaker-result>'
`;
  await writeFile(join(folder, 'stonith_admin'), script, { mode: 0o755 });
  vi.stubEnv('PATH', `${folder}:/usr/bin:/bin`);
  expect(await fencersOf('n2')).toEqual(['ipmi']);
}, 30_000);

test('the start of many tools does not use up the timeouts of the first ones', async () => {
  // Reading the argument blocks the event loop, as the start of a process on a busy node does.
  const cell = new Int32Array(new SharedArrayBuffer(4));
  const slowArguments = () =>
    Object.defineProperty<string[]>([], 0, {
      get() {
        Atomics.wait(cell, 0, 0, limits.cluster_tool_ms / 40);
        return 'in sync';
      },
    });
  const answers = await Promise.all(Array.from({ length: 50 }, () => tool('echo', slowArguments())));
  expect(answers).toEqual(Array(50).fill('in sync'));
}, 30_000);
