import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { expect, onTestFinished, test } from 'vitest';

/** Larger than the pipe buffer. */
const BYTES = 1 << 20;

/** Builds a program that runs the given code and exits immediately. */
async function writer(text: string): Promise<string> {
  const folder = await mkdtemp('/tmp/kemari-write-all-');
  onTestFinished(() => rm(folder, { recursive: true }));
  const outfile = join(folder, 'writer.cjs');
  await build({
    stdin: {
      contents: `import { writeAll } from './write-all.ts'; ${text} process.exit(0);`,
      loader: 'ts',
      resolveDir: fileURLToPath(new URL('../../src/common', import.meta.url)),
    },
    outfile,
    bundle: true,
    platform: 'node',
    format: 'cjs',
  });
  return outfile;
}

test('output larger than the pipe buffer is written before exit', async () => {
  const program = await writer(`writeAll(1, 'ä'.repeat(${BYTES}));`);
  // Another process that shares the descriptor may have set O_NONBLOCK.
  const script = 'use Fcntl; fcntl(STDOUT, F_SETFL, O_WRONLY | O_NONBLOCK) or die; exec @ARGV';
  const child = spawn('perl', ['-e', script, process.execPath, program], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  let bytes = 0;
  child.stdout.on('data', (chunk: Buffer) => (bytes += chunk.length));
  const [code] = (await once(child, 'close')) as [number];
  expect([code, bytes]).toEqual([0, 2 * BYTES]);
});
