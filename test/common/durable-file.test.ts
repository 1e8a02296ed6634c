import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { writeDurably } from '../../src/common/durable-file.js';

/** The file operations, in order. */
const done = vi.hoisted((): string[] => []);
vi.mock('node:fs/promises', async (importOriginal) => {
  const actual = await importOriginal<typeof import('node:fs/promises')>();
  return {
    ...actual,
    open: async (path: string, ...how: []) => {
      const file = await actual.open(path, ...how);
      const sync = file.sync.bind(file);
      file.sync = () => {
        done.push(`sync ${basename(path)}`);
        return sync();
      };
      return file;
    },
    rename: (from: string, to: string) => {
      done.push(`rename ${basename(from)}`);
      return actual.rename(from, to);
    },
  };
});

test('the file is synced before the rename, and the directory after it', async () => {
  const folder = await mkdtemp('/tmp/kemari-durable-');
  onTestFinished(() => rm(folder, { recursive: true }));
  const path = join(folder, 'state.json');
  await writeDurably(path, 'new', 0o600);
  expect(await readFile(path, 'utf8')).toBe('new');
  expect(done).toEqual(['sync state.json.new', 'rename state.json.new', `sync ${basename(folder)}`]);
});
