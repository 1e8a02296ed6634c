// Bundles a TypeScript program from test/ and runs it in this process.
// usage: bundled.mjs demo|bench|chaos|runner [ARGUMENT...]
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
await build({
  entryPoints: [fileURLToPath(new URL(`../../${entries[name]}`, import.meta.url))],
  outfile,
  bundle: true,
  platform: 'node',
  target: 'node20',
  format: 'esm',
  packages: 'external',
  logLevel: 'warning',
});
await import(outfile);
