// Identifies the content of the working tree, including uncommitted changes and files that Git does not track yet.
import { createHash } from 'node:crypto';
import { lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { execaSync } from 'execa';
import { importsOf, inputsOf } from './inputs.js';
import { SUITES } from './select.js';
import type { Scope } from './stages.js';
import type { Suite } from './suites.js';

export interface Tree {
  /** The commit of HEAD, with the suffix `-dirty` if the tree differs from it. */
  readonly commit: string;
  /** For the name of each suite, the digests of the files on which the results of its stages depend. */
  readonly digests: Readonly<Record<string, Readonly<Record<Scope, string>>>>;
}

export function digestFor({ name }: Suite, scope: Scope, tree: Tree): string {
  const digest = tree.digests[name]?.[scope];
  if (digest === undefined)
    throw new Error(`the tree has no digest for the suite ${name}; run the command again`);
  return digest;
}

const sha256 = (data: string | Buffer) => createHash('sha256').update(data).digest('hex');

/** Undefined for a deleted file and for a nested repository. */
function readEntry(path: string): { digest: string; text: string } | undefined {
  const stat = lstatSync(path, { throwIfNoEntry: false });
  if (stat?.isSymbolicLink()) return { digest: `link ${readlinkSync(path)}`, text: '' };
  if (!stat?.isFile()) return undefined;
  const content = readFileSync(path);
  return { digest: `${stat.mode & 0o100 ? 'program' : 'file'} ${sha256(content)}`, text: content.toString() };
}

/** Null if `root` is not a Git checkout. */
export function readTree(root: string, suites: readonly Suite[] = SUITES): Tree | null {
  const git = (...args: string[]) => execaSync('git', args, { cwd: root, reject: false });
  const head = git('rev-parse', '--short', 'HEAD');
  const list = git('ls-files', '-z', '--cached', '--others', '--exclude-standard');
  // An archive that was unpacked into an ignored directory of another repository lists no files.
  if (head.failed || list.failed || list.stdout === '') return null;
  const names = [...new Set(list.stdout.split('\0'))].sort();
  const files = names.flatMap((name) => {
    const entry = readEntry(join(root, name));
    return entry === undefined ? [] : [{ name, ...entry }];
  });
  const imports = new Map(files.map(({ name, text }) => [name, importsOf(name, text, names)]));
  const digestOf = (inputs: ReadonlySet<string>) =>
    sha256(
      JSON.stringify(
        files.filter(({ name }) => inputs.has(name)),
        ['name', 'digest'],
      ),
    );
  const digestsOf = (suite: Suite): Record<Scope, string> => ({
    engine: digestOf(inputsOf(suite, 'engine', imports)),
    all: digestOf(inputsOf(suite, 'all', imports)),
  });
  const is_dirty = git('--no-optional-locks', 'status', '--porcelain', '--untracked-files').stdout !== '';
  return {
    commit: head.stdout + (is_dirty ? '-dirty' : ''),
    digests: Object.fromEntries(suites.map((suite) => [suite.name, digestsOf(suite)])),
  };
}
