// Bundles a TypeScript program from test/ and runs it in this process.
// usage: bundled.mjs demo|bench|chaos|runner [ARGUMENT...]
import { rename } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const entries = {
  demo: 'test/demo/main.ts',
  bench: 'test/bench/main.ts',
  runner: 'test/runner/main.ts',
  chaos: 'test/chaos/main.ts',
};
const [name] = process.argv.splice(2, 1);
const outfile = fileURLToPath(new URL(`../../cache/${name}/${name}.mjs`, import.meta.url));
// Another run may be reading the file.
const unfinished = `${outfile}.${process.pid}`;
await build({
  entryPoints: [fileURLToPath(new URL(`../../${entries[name]}`, import.meta.url))],
  outfile: unfinished,
  bundle: true,
  platform: 'node',
  target: 'node20',
  format: 'esm',
  packages: 'external',
  logLevel: 'warning',
});
await rename(unfinished, outfile);
await import(outfile);
