// npm's `prepare` script. Builds Kemari when npm installs it globally from a git URL or a directory.
// npm also runs this script for `npm ci` in a checkout, which must not build.
import { execFileSync } from 'node:child_process';
import { existsSync, lstatSync, mkdirSync, realpathSync, unlinkSync } from 'node:fs';
import { join } from 'node:path';

const { npm_config_global, npm_config_location, npm_config_prefix, ...env } = process.env;
const isGlobal = npm_config_global === 'true' || npm_config_location === 'global';
const cache = env.npm_config_cache ?? '';
const isTemporaryClone = existsSync(cache) && process.cwd().startsWith(`${realpathSync(cache)}/`);

/** @param {string[]} args */
function npm(...args) {
  execFileSync(process.execPath, [env.npm_execpath, ...args], { env, stdio: 'inherit' });
}

/**
 * For a git URL, npm runs a nested `npm install` in its clone, and that command inherits `--global`. It replaces the
 * destination with a link to the clone, which npm then deletes. Restore the directory that npm unpacks into.
 */
function restoreDestination() {
  const destination = join(npm_config_prefix ?? env.npm_config_global_prefix, 'lib/node_modules/kemari');
  if (!lstatSync(destination, { throwIfNoEntry: false })?.isSymbolicLink()) return;
  if (realpathSync(destination) !== process.cwd()) return;
  unlinkSync(destination);
  mkdirSync(destination);
}

if (isGlobal) {
  // npm runs this script twice in its clone. The second run is the last step before it unpacks.
  const isBuilt = isTemporaryClone && existsSync('dist/kemari.bash');
  if (!isBuilt) {
    // A global installation omits the build tools.
    if (!existsSync('node_modules/esbuild')) npm('ci', '--include=dev', '--no-audit', '--no-fund');
    npm('run', 'build');
  } else restoreDestination();
}
