import { chmodSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { commitAll } from '../fixtures/git.js';
import { readTree } from './tree.js';

let root: string;
const file = (name: string) => join(root, name);

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'kemari-tree-'));
  const files = { '.gitignore': 'cache\n', 'a.ts': 'a', 'README.md': 'text' };
  for (const [name, text] of Object.entries(files)) writeFileSync(file(name), text);
  return () => {
    rmSync(root, { recursive: true });
  };
});

test('a directory that is no checkout has no identity', () => {
  expect(readTree(root)).toBeNull();
});

test('each kind of uncommitted change alters the digests, and committing it does not', () => {
  commitAll(root);
  const seen = new Set([readTree(root)?.code]);
  const step = () => {
    const changed = readTree(root);
    expect(changed?.commit).toMatch(/^[\da-f]+-dirty$/);
    expect(seen).not.toContain(changed?.code);
    seen.add(changed?.code);
    const commit = commitAll(root);
    expect(readTree(root)).toEqual({ ...changed, commit });
  };
  writeFileSync(file('a.ts'), 'edited');
  step();
  writeFileSync(file('b.ts'), 'untracked');
  step();
  chmodSync(file('b.ts'), 0o755);
  step();
  renameSync(file('b.ts'), file('c.ts'));
  step();
  symlinkSync('missing', file('link'));
  step();
  rmSync(file('a.ts'));
  step();
});

test('an ignored file alters no digest', () => {
  commitAll(root);
  const before = readTree(root);
  writeFileSync(file('cache'), 'ignored');
  expect(readTree(root)).toEqual(before);
});

test.for(['README.md', 'docs/plot.svg'])('%s alters only the digest of all files', (name) => {
  commitAll(root);
  const before = readTree(root);
  mkdirSync(file('docs'));
  writeFileSync(file(name), 'edited');
  expect(readTree(root)?.code).toBe(before?.code);
  expect(readTree(root)?.all).not.toBe(before?.all);
});
