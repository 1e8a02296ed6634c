import { mkdtemp, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { build } from 'esbuild';
import { expect, onTestFinished, test } from 'vitest';
import { bundle } from '../../packaging/build/bundle.mjs';

/** Every monitor loads the entry bundle. */
const SMALL_BYTES = 56_000;

test('the entry bundle is small and has no dependencies', async () => {
  const folder = await mkdtemp('/tmp/kemari-bundle-test-');
  onTestFinished(() => rm(folder, { recursive: true }));
  const file = join(folder, 'kemari.cjs');
  const { main, program } = await bundle(file);
  expect(main.filter((source) => !source.startsWith('src/'))).toEqual([]);
  expect(main).toContain('src/actions/monitor/index.ts');
  expect((await stat(file)).size).toBeLessThan(SMALL_BYTES);
  for (const part of [
    'src/actions/monitor/fallback.ts',
    'src/supervisor/supervisor.ts',
    'node_modules/yargs/',
  ])
    expect(program.some((source) => source.startsWith(part))).toBe(true);
});

test('a deep monitor without scripts loads neither execa nor the XML parser', async () => {
  const entry = 'src/actions/monitor/deep.ts';
  const options = { bundle: true, platform: 'node', format: 'esm', packages: 'external' } as const;
  const { metafile } = await build({ ...options, entryPoints: [entry], metafile: true, write: false });
  const loaded = new Set([entry]);
  for (const source of loaded)
    for (const { path, kind } of metafile.inputs[source]?.imports ?? [])
      if (kind === 'import-statement') loaded.add(path);
  expect(loaded).toContain('src/host/smart.ts');
  expect([...loaded].filter((source) => /execa|xmldom/.test(source))).toEqual([]);
});
