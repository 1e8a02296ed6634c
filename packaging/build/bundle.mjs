// Bundles the agent into two CommonJS files for the executable and the tests. The entry point, kemari.cjs, contains
// only monitor and meta-data. It loads kemari-program.cjs for all other commands.
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

/**
 * @param {string} outfile the path of kemari.cjs
 * @returns {Promise<{main: string[], program: string[]}>} the source files of each bundle
 */
export async function bundle(outfile) {
  const { version } = JSON.parse(await readFile(new URL('../../package.json', import.meta.url), 'utf8'));
  const one = async (source, file, hasDependencies) => {
    const { metafile } = await build({
      entryPoints: [fileURLToPath(new URL(`../../src/${source}`, import.meta.url))],
      outfile: file,
      bundle: true,
      platform: 'node',
      target: 'node20',
      format: 'cjs',
      define: {
        KEMARI_VERSION: JSON.stringify(version),
        ...(hasDependencies && { 'import.meta.url': '__kemariFileUrl' }),
      },
      // A module inside a single executable has no file of its own; dependencies that ask for one get the executable's.
      banner: hasDependencies ? { js: "const __kemariFileUrl = 'file://' + process.execPath;" } : {},
      minifySyntax: true,
      // Keep identifiers and line breaks, so that stack traces stay readable.
      minifyWhitespace: true,
      lineLimit: 160,
      metafile: true,
      logLevel: 'warning',
    });
    return Object.keys(metafile.inputs);
  };
  return {
    main: await one('main.ts', outfile, false),
    program: await one('program.ts', join(dirname(outfile), 'kemari-program.cjs'), true),
  };
}
