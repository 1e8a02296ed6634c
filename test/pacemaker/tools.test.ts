import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../src/common/limits.js';
import { fencersOf } from '../../src/pacemaker/tools.js';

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
