import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { expect, onTestFinished, test, vi } from 'vitest';
import { readDomainState } from '../../../src/cli/adopt/virsh.js';

test('a domain with the same name and another UUID is refused', async () => {
  const folder = await mkdtemp(`${tmpdir()}/kemari-virsh-`);
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await rm(folder, { recursive: true });
  });
  const script = '#!/bin/sh\ncase "$*" in *--name) echo "other vm1" ;; *) echo other ;; esac\n';
  await writeFile(`${folder}/virsh`, script, { mode: 0o755 });
  vi.stubEnv('PATH', `${folder}:${process.env['PATH'] ?? ''}`);
  await expect(readDomainState({ name: 'vm1', uuid: 'own' })).rejects.toThrow(
    'undefine --keep-nvram --keep-tpm other',
  );
  expect(await readDomainState({ name: 'vm2', uuid: 'own' })).toBeNull();
});
