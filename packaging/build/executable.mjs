// Builds a single executable: a stripped copy of the running Node.js with the bundles and their V8 code cache.
import { execFile } from 'node:child_process';
import { chmod, copyFile, readFile, rm, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { promisify } from 'node:util';
import { Script } from 'node:vm';
import { inject } from 'postject';

const run = promisify(execFile);
const FUSE = 'NODE_SEA_FUSE_fce680ab2cc467b6e072b8b5df1996b2';

/**
 * A Node.js that links libnode has the fuse in that library, so its executable cannot be converted.
 * @returns {Promise<boolean>}
 */
export async function supportsExecutable() {
  return (await readFile(process.execPath)).includes(FUSE);
}

/**
 * Precompiles the program, as `useCodeCache` does for the main file.
 * @returns {Promise<void>}
 */
async function precompile() {
  const filename = 'kemari-program.cjs';
  const source = await readFile(`dist/${filename}`, 'utf8');
  // The loader decodes the program as Latin-1.
  if (!/^[\0-\x7f]*$/.test(source)) throw new Error(`${filename} has a character that is not ASCII`);
  const program = `(function (exports, require, module, __filename, __dirname) {${source}\n})`;
  const script = new Script(program, { filename });
  // V8 compiles a function at its first call, so the cache has only the functions that have run.
  const module = { exports: {} };
  script.runInThisContext()(module.exports, createRequire(process.execPath), module);
  await module.exports.program.loadFailoverActions();
  const cachedData = script.createCachedData();
  if (new Script(program, { filename, cachedData }).cachedDataRejected !== false) {
    throw new Error(`V8 rejected the code cache of ${filename}`);
  }
  await writeFile('dist/build/program.js', program);
  await writeFile('dist/build/program.code', cachedData);
}

/**
 * @param {string} file the executable to write
 * @returns {Promise<void>}
 */
export async function buildExecutable(file) {
  await precompile();
  await run(process.execPath, ['--experimental-sea-config', 'packaging/build/sea.json']);
  await rm(file, { force: true });
  await copyFile(process.execPath, file);
  await chmod(file, 0o755);
  // Strip first: an executable that is stripped after the injection does not start.
  await run('strip', [file]);
  // The ELF parser inside postject warns about section names that strip has dropped; they are not needed.
  const { log, error, warn } = console;
  console.log = console.error = console.warn = () => undefined;
  try {
    await inject(file, 'NODE_SEA_BLOB', await readFile('dist/build/kemari.blob'), { sentinelFuse: FUSE });
  } finally {
    Object.assign(console, { log, error, warn });
  }
  await run(file, ['--version']);
}
