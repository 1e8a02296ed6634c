import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { eventually } from '../../fixtures/eventually.js';
import { Host } from '../../fixtures/host.js';

test('a replica without its read-only disk is never published as plainly in sync', async () => {
  const host = await Host.create();
  const disk = join(host.folder, 'vdb.img');
  await writeFile(disk, Buffer.alloc(4096));
  await host.writeDomain({
    devices: `<disk type='file'><source file='${disk}'/><target dev='vdb'/><readonly/></disk>`,
  });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  await rename(disk, `${disk}.away`);
  await host.setEngineScript({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  await eventually('the reason', async () =>
    /^unready.*guest disk vdb cannot be reached/.test((await host.attribute('kemari-protection-vm1')) ?? ''),
  );
  await host.awaitScore('100');
  expect(await host.attribute('kemari-vm1')).toBe('in sync, disks out of reach');
  expect((await host.clusterCalls()).filter((call) => /in sync(?!,)/.test(call))).toEqual([]);
});
