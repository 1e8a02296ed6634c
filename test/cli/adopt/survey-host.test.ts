import { mkdtemp, open, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { digestOfFile, surveyStores } from '../../../src/cli/adopt/survey-host.js';
import { SWTPM_STATE } from '../../../src/host/convert-tpm.js';

test('only a store that a guest has written counts as data', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-stores-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const nvram = { path: join(folder, 'vars'), template: join(folder, 'template'), format: 'raw' } as const;
  const tpm = { model: 'tpm-crb', path: join(folder, 'tpm'), libvirt_directory: folder } as const;
  const used = async () => (await surveyStores({ nvram, tpm })).map(({ path }) => path);
  expect(await used()).toEqual([]);
  for (const path of [nvram.template, nvram.path]) await writeFile(path, 'template');
  await writeFile(tpm.path, Buffer.alloc(512));
  expect(await used()).toEqual([]);
  for (const path of [nvram.path, tpm.path, join(folder, SWTPM_STATE)]) await writeFile(path, 'data');
  expect(await used()).toEqual([nvram.path, tpm.path, folder]);
});

test.each([0, 2 ** 31 - 512])(
  'two large files that differ at offset %d have different digests',
  async (offset) => {
    const folder = await mkdtemp(join(tmpdir(), 'kemari-digest-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    const path = join(folder, 'base');
    const file = await open(path, 'w');
    onTestFinished(() => file.close());
    await file.truncate(2 ** 31);
    const blank = await digestOfFile(path, 2 ** 31);
    expect(await digestOfFile(path, 2 ** 31)).toBe(blank);
    await file.write('data', offset);
    expect(await digestOfFile(path, 2 ** 31)).not.toBe(blank);
  },
);
