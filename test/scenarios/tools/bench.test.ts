// The benchmark derives its unprotected guest from the engine's command line, so only a real run shows that it still boots.
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { PROJECT } from '../../lab/project.js';

test('the benchmark measures a protected and an unprotected guest', { timeout: 600_000 }, async () => {
  const words = ['test/runner/bundled.mjs', 'bench', '--quick', '--json', '--only', 'echo'];
  const { stdout } = await execa('node', words, { cwd: PROJECT, lines: true });
  const report = JSON.parse(stdout.at(-1) ?? '') as { failures: string[]; echo1_ratio: number | null };
  expect(report.failures).toEqual([]);
  expect(report.echo1_ratio).toBeGreaterThan(0);
});
