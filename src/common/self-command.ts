import { isSea } from 'node:sea';

/** The command that runs this program: the single executable, or node with the bundle. */
export function selfCommand(): readonly [string, ...string[]] {
  return isSea() ? [process.execPath] : [process.execPath, process.argv[1] ?? ''];
}
