// Identifies the content of the working tree, including uncommitted changes and files that Git does not track yet.
import { createHash } from 'node:crypto';
import { lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { execaSync } from 'execa';
import type { Suite } from './suites.js';

export interface Tree {
  /** The commit of HEAD, with the suffix `-dirty` if the tree differs from it. */
  readonly commit: string;
  /** The digest of all files that Git does not ignore. */
  readonly all: string;
  /** The digest of the same files without the manual. */
  readonly code: string;
}

/** The digest of the files on which the result of `suite` depends. */
export const digestFor = ({ ships_manual = false }: Suite, tree: Tree) =>
  ships_manual ? tree.all : tree.code;

const isManual = (name: string) => name.endsWith('.md') || name.startsWith('docs/');

const sha256 = (data: string | Buffer) => createHash('sha256').update(data).digest('hex');

/** Undefined for a deleted file and for a nested repository. */
function describeFile(path: string): string | undefined {
  const stat = lstatSync(path, { throwIfNoEntry: false });
  if (stat?.isSymbolicLink()) return `link ${readlinkSync(path)}`;
  if (!stat?.isFile()) return undefined;
  return `${stat.mode & 0o100 ? 'program' : 'file'} ${sha256(readFileSync(path))}`;
}

/** Null if `root` is not a Git checkout. */
export function readTree(root: string): Tree | null {
  const git = (...args: string[]) => execaSync('git', args, { cwd: root, reject: false });
  const head = git('rev-parse', '--short', 'HEAD');
  const list = git('ls-files', '-z', '--cached', '--others', '--exclude-standard');
  // An archive that was unpacked into an ignored directory of another repository lists no files.
  if (head.failed || list.failed || list.stdout === '') return null;
  const files = [...new Set(list.stdout.split('\0'))]
    .sort()
    .map((name) => ({ name, content: describeFile(join(root, name)) }))
    .filter(({ content }) => content !== undefined);
  const is_dirty = git('--no-optional-locks', 'status', '--porcelain', '--untracked-files').stdout !== '';
  return {
    commit: head.stdout + (is_dirty ? '-dirty' : ''),
    all: sha256(JSON.stringify(files)),
    code: sha256(JSON.stringify(files.filter(({ name }) => !isManual(name)))),
  };
}
