import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import { Host } from '../../fixtures/host.js';

test('the score is written although each call of attrd_updater exceeds the first timeout', async () => {
  const host = await Host.create();
  await host.run('start');
  await writeFile(join(host.folder, 'cluster', 'slow-attrd_updater'), String(limits.cluster_tool_ms + 200));
  await host.setEngineScript({ status: { role: 'primary', state: 'protected', generation: 1 } });
  await expect.poll(() => host.attribute('master-vm1'), { timeout: 60_000 }).toBe('10000');
});
