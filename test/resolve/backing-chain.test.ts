import { mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { readVerifiedVm, readVm } from '../../src/config/read-config.js';
import { fixture } from '../domain/domains.js';
import { atImport, hostWithoutQemu, textOf } from './fixture.js';

/** A domain whose <backingStore> names base.img, and an image with the given options. */
async function prepare(...options: string[]) {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-chain-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const [base, config] = [join(folder, 'base.img'), join(folder, 'vm.xml')];
  await writeFile(base, Buffer.alloc(4096));
  await symlink(base, join(folder, 'link.img'));
  await execa('qemu-img', ['create', '-u', '-f', 'qcow2', ...options, join(folder, 'vm2.qcow2'), '1M']);
  const text = fixture('cases/backing-store.xml').replaceAll('/srv/kemari', folder);
  await writeFile(config, text);
  return { base, config, text, host: await hostWithoutQemu() };
}

const STORE = /<backingStore type.*/;

test.each([[[]], [['-b', 'other.img', '-F', 'raw']], [['-b', 'base.img', '-F', 'qcow2']]])(
  'a header with %j is refused, and both remedies work',
  async (options) => {
    const { base, config, text, host } = await prepare(...options);
    const refusal = textOf((await atImport(text, host)).refusals);
    expect(refusal).toContain(`<backingStore> names the raw base ${base}`);
    await expect(readVerifiedVm(config, {})).rejects.toMatchObject({ code: 'bad-config' });
    // The start action does not read the images.
    await readVm(config, {});
    expect((await atImport(text.replace(STORE, ''), host)).refusals).toEqual([]);
    await execa('sh', ['-c', refusal.replace(/.* run: /, '')]);
    await readVerifiedVm(config, {});
  },
);

test('an empty <backingStore> is refused if the header names a base', async () => {
  const { text, host } = await prepare('-b', 'base.img', '-F', 'raw');
  const { refusals } = await atImport(text.replace(STORE, '<backingStore/>'), host);
  expect(textOf(refusals)).toContain('<backingStore> names no base');
});

test('import removes a <backingStore> that repeats the header, and the base is still required', async () => {
  const { base, config, text, host } = await prepare('-b', 'link.img', '-F', 'raw');
  const { vm, output, chains } = await atImport(text, host);
  expect(vm).toBeDefined();
  expect(chains).toMatchObject([{ bases: [base.replace('base.img', 'link.img')] }]);
  expect(output).not.toContain('backingStore');
  await writeFile(config, output);
  await rm(base);
  await expect(readVerifiedVm(config, {})).rejects.toMatchObject({ code: 'missing-requirement' });
});

test('without the image, the XML names the bases', async () => {
  const { chains } = await atImport(fixture('cases/backing-store.xml'), await hostWithoutQemu());
  expect(chains).toMatchObject([{ bases: ['/srv/kemari/base.img'] }]);
});
