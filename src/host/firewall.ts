// Reads the files from which nftables.service loads the host's firewall.
import { readdir, readFile } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';

/** Debian's and RHEL's. */
const MAIN_FILES = ['/etc/nftables.conf', '/etc/sysconfig/nftables.conf'];
/** Where nft looks for an included file with a relative path. */
const INCLUDE_DIRECTORY = '/etc';

/** Expands `*` in the last part of a path. */
async function expand(root: string, path: string): Promise<string[]> {
  if (!basename(path).includes('*')) return [path];
  const parts = basename(path)
    .split('*')
    .map((part) => part.replace(/\W/g, '\\$&'));
  const pattern = new RegExp(`^(?!\\.)${parts.join('.*')}$`);
  const names = await readdir(join(root, dirname(path))).catch((): string[] => []);
  return names.filter((name) => pattern.test(name)).map((name) => join(dirname(path), name));
}

/** Returns the text of the main files and of those that they include, by path. An unreadable file is empty. */
export async function readFirewallFiles(root = '/'): Promise<ReadonlyMap<string, string>> {
  const files = new Map<string, string>();
  // The loop also visits the paths that it adds.
  const paths = new Set(MAIN_FILES);
  for (const path of paths) {
    const text = await readFile(join(root, path), 'utf8').catch(() => '');
    files.set(path, text);
    for (const [, included = ''] of text.matchAll(/^[ \t]*include[ \t]+"([^"]+)"/gm))
      for (const one of await expand(root, resolve(INCLUDE_DIRECTORY, included))) paths.add(one);
  }
  return files;
}
