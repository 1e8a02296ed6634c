import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { bundledPackages, formatNotices, linkedCrates, nodeLicense } from '../../packaging/build/notices.mjs';

async function folderWith(files: Record<string, string>): Promise<string> {
  const folder = await mkdtemp('/tmp/kemari-notices-');
  onTestFinished(() => rm(folder, { recursive: true }));
  for (const [file, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, file)), { recursive: true });
    await writeFile(join(folder, file), text);
  }
  return folder;
}

test('linked crates include indirect dependencies, but no tools, macros or workspace members', () => {
  const graph: Record<string, Record<string, string | null>> = {
    engine: { tls: null, derive: null, proptest: 'dev', cc: 'build' },
    tls: { ring: null },
    derive: { syn: null },
    ...{ ring: {}, syn: {}, proptest: {}, cc: {} },
  };
  const packages = Object.keys(graph).map((id) => ({
    ...{ id, name: id, version: '1.0.0', license: 'MIT', manifest_path: `/crates/${id}/Cargo.toml` },
    targets: [{ kind: [id === 'derive' ? 'proc-macro' : 'lib'] }],
  }));
  const nodes = Object.entries(graph).map(([id, deps]) => ({
    id,
    deps: Object.entries(deps).map(([pkg, kind]) => ({ pkg, dep_kinds: [{ kind }] })),
  }));
  const crates = linkedCrates({ workspace_members: ['engine'], packages, resolve: { nodes } });
  expect(crates.map(({ directory }) => directory)).toEqual(['/crates/tls', '/crates/ring']);
});

test('each bundled package is listed once, with its own license files', async () => {
  const manifest = (name: string) => JSON.stringify({ name, version: '1.0.0', license: 'MIT' });
  const folder = await folderWith({
    'node_modules/@scope/a/package.json': manifest('@scope/a'),
    'node_modules/@scope/a/LICENSE.md': 'shared text\r\n',
    'node_modules/@scope/a/license.js': 'source code',
    'node_modules/@scope/a/vendor/COPYING': 'vendored text',
    'node_modules/@scope/a/node_modules/b/package.json': manifest('b'),
    'node_modules/@scope/a/node_modules/b/licence': 'shared text\n',
  });
  const sources = ['node_modules/b/index.js', 'index.js', 'lib/more.js'];
  const packages = bundledPackages([
    'src/main.ts',
    ...sources.map((source) => join(folder, 'node_modules/@scope/a', source)),
  ]);
  expect(formatNotices('Title', packages).split(/[\n=]+/)).toEqual([
    'Title',
    ...['@scope/a 1.0.0 (MIT)', '--- LICENSE.md', 'shared text', '--- vendor/COPYING', 'vendored text'],
    ...['b 1.0.0 (MIT)', '--- licence: the same text as LICENSE.md of @scope/a 1.0.0', ''],
  ]);
});

test('a component without a license file is an error', async () => {
  const directory = await folderWith({ 'README.md': '' });
  expect(() => formatNotices('Title', [{ name: 'a', version: '1.0.0', directory }])).toThrow(
    'a 1.0.0 has no license file',
  );
});

test.each([
  ['LICENSE', 'text'],
  ['share/doc/nodejs/LICENSE', 'text'],
  ['README.md', undefined],
])('a Node.js installation with %s has the license %s', async (file, expected) => {
  expect(nodeLicense(join(await folderWith({ [file]: 'text' }), 'bin/node'))).toBe(expected);
});
