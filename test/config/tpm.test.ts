import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rename, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { prepareStore, summarizeStore } from '../../src/config/store-file.js';
import { TPM_FILE_BYTES, checkSwtpm, exportStateOf, recordExport } from '../../src/config/tpm-file.js';
import { whyNotNewest, type ExportEvidence } from '../../src/disks/decide-export-tpm.js';
import { parseNodeState } from '../../src/state/attribute.js';

/** `script` replaces `kemari-engine import-tpm DIRECTORY FILE`. */
async function setUp(script = 'rev "$2/tpm2-00.permall" >"$3"') {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-tpm-test-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const [engine, path, libvirt_directory] = [
    join(folder, 'engine'),
    join(folder, 'vm.tpm'),
    join(folder, 'tpm2'),
  ];
  await writeFile(engine, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const store = {
    name: 'tpm',
    model: 'tpm-crb',
    format: 'raw',
    mode: 'replicated',
    path,
    libvirt_directory,
  } as const;
  const addLibvirtState = async () => {
    await mkdir(libvirt_directory);
    await writeFile(join(libvirt_directory, 'tpm2-00.permall'), 'state\n');
  };
  return { store, engine, folder, addLibvirtState, prepare: () => prepareStore(store, folder, engine) };
}

test("a new file is blank and private, and takes libvirt's state when that appears", async () => {
  const { store, addLibvirtState, prepare } = await setUp();
  expect(await prepare()).toMatchObject({ contents: 'template' });
  expect(await stat(store.path)).toMatchObject({ size: TPM_FILE_BYTES, mode: 0o100600 });
  await addLibvirtState();
  const probed = await summarizeStore(store);
  expect(probed).toMatchObject({ contents: 'imported' });
  expect([await prepare(), await prepare()]).toEqual([probed, probed]);
  expect(await readFile(store.path, 'utf8')).toBe('etats\n');
});

test("libvirt's unchanged state does not replace a used file, even with a later file time", async () => {
  const { store, addLibvirtState, prepare } = await setUp();
  await addLibvirtState();
  await prepare();
  await writeFile(store.path, 'used');
  await utimes(store.path, 400, 400);
  expect(await prepare()).toMatchObject({ contents: 'variables' });
  for (const path of [store.path, `${store.path}.before-kemari`])
    expect(await readFile(path, 'utf8')).toBe('used');
});

test('a conversion from which no guest has run is repeated after libvirt has run the guest', async () => {
  const { store, addLibvirtState, prepare } = await setUp();
  await addLibvirtState();
  await prepare();
  await writeFile(join(store.libvirt_directory, 'tpm2-00.permall'), 'newer\n');
  const probed = await summarizeStore(store);
  expect(probed.contents).toBe('imported');
  expect(await prepare()).toEqual(probed);
  expect(await readFile(store.path, 'utf8')).toBe('rewen\n');
});

test.for([true, false])(
  'the operator must choose if libvirt has run the guest too, even with an earlier file time (imported: %s)',
  async (wasImported) => {
    const { store, addLibvirtState, prepare } = await setUp();
    await addLibvirtState();
    if (wasImported) await prepare();
    await writeFile(store.path, 'used');
    const state = join(store.libvirt_directory, 'tpm2-00.permall');
    await writeFile(state, 'newer\n');
    await utimes(state, 400, 400);
    await expect(prepare()).rejects.toThrow("libvirt's TPM state has changed");
    await rm(store.path);
    expect(await prepare()).toMatchObject({ contents: 'imported' });
  },
);

test('an export counts until one of the two states changes', async () => {
  const { store, addLibvirtState, prepare } = await setUp();
  const state = join(store.libvirt_directory, 'tpm2-00.permall');
  await addLibvirtState();
  await prepare();
  expect(await exportStateOf(store)).toBe('exported');
  await writeFile(store.path, 'used');
  await utimes(store.path, 400, 400);
  expect(await exportStateOf(store)).toBe('unexported');

  await writeFile(state, 'desu');
  await recordExport(store, Buffer.from('used'), Buffer.from('desu'));
  expect(await exportStateOf(store)).toBe('exported');
  expect(await prepare()).toMatchObject({ contents: 'variables' });
  await writeFile(state, 'newer');
  expect(await exportStateOf(store)).toBe('superseded');
  await expect(prepare()).rejects.toThrow("libvirt's TPM state has changed");
  await writeFile(store.path, 'used again');
  expect(await exportStateOf(store)).toBe('diverged');
  await rm(store.libvirt_directory, { recursive: true });
  expect(await exportStateOf(store)).toBe('unexported');
});

test.each(['path', 'libvirt_directory'] as const)(
  'a new <source> needs the state from the default %s',
  async (kind) => {
    const [old, { store, engine, folder }] = [await setUp(), await setUp()];
    await (kind === 'path' ? writeFile(old.store.path, 'used') : old.addLibvirtState());
    const prepare = () => prepareStore({ ...store, defaults: old.store }, folder, engine);
    await expect(prepare()).rejects.toThrow(`"Move the state" in docs/tpm.md: ${old.store[kind]}`);
    expect(existsSync(store.path)).toBe(false);
    await rename(old.store[kind], store[kind]);
    expect(await prepare()).toMatchObject({ contents: kind === 'path' ? 'variables' : 'imported' });
  },
);

test('a state that cannot be imported fails the start instead of giving the guest a new TPM', async () => {
  const { store, addLibvirtState, prepare } = await setUp('echo encrypted >&2; exit 1');
  await addLibvirtState();
  await expect(prepare()).rejects.toThrow(/failed to import libvirt's TPM state.*encrypted/);
  expect(existsSync(store.path)).toBe(false);
});

test('a missing swtpm is reported with its package', async () => {
  await expect(checkSwtpm('/missing/swtpm')).rejects.toThrow(/ENOENT.* install swtpm$/);
});

const peer = (text: string) => ({ peers: new Map([['n2', parseNodeState(text)]]) });

test.each<[Partial<ExportEvidence>, string | undefined]>([
  [{}, undefined],
  [{ is_active: true }, 'vm1 is not stopped: run pcs resource disable ha-vm1 --wait'],
  [peer('4:n2:solo:primary'), 'vm1 is not stopped'],
  [{ is_inconsistent: true }, 'a resync or a restore'],
  [peer('4:n2:clean:stopped'), 'n2 ran the guest last'],
  [{ durable: { generation: 3, owner: 'n2' } }, 'n2 ran the guest last'],
  [{ ...peer('4:n2:clean:stopped'), is_replicated: false }, undefined],
])('an export with %j gives %s', (changes, expected) => {
  const refusal = whyNotNewest({
    ...{ resource: 'vm1', me: 'n1', is_active: false, is_replicated: true, is_inconsistent: false },
    clone: 'ha-vm1',
    durable: { generation: 3, owner: 'n1' },
    ...peer('3:n1:outdated:stopped'),
    ...changes,
  });
  expect(refusal?.slice(0, expected?.length)).toBe(expected);
});
