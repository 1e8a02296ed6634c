import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { PROJECT } from '../lab/project.js';
import { countVitest, failUnexpectedSkips } from './tally.js';

test('skip reasons reach the tally from a real Vitest run', async () => {
  await mkdir(join(PROJECT, 'cache'), { recursive: true });
  const cwd = await mkdtemp(join(PROJECT, 'cache/skips-'));
  onTestFinished(() => rm(cwd, { recursive: true }));
  await writeFile(join(cwd, 'vitest.config.mjs'), 'export default {};');
  await writeFile(
    join(cwd, 'a.test.ts'),
    `import { test } from 'vitest';
    import { testWith } from '../../test/fixtures/prerequisites.js';
    test('hardware', ({ skip }) => skip('no KVM'));
    testWith('/nonexistent')('missing', () => {});
    testWith('/').for([[1]])('present', ([one]) => {});`,
  );
  const reporters = [`--reporter=${PROJECT}/test/runner/skip-reasons.ts`, '--reporter=json'];
  await execa('vitest', ['run', ...reporters, '--outputFile.json=report.json'], { cwd, preferLocal: true });
  const count = failUnexpectedSkips(countVitest(await readFile(join(cwd, 'report.json'), 'utf8'), true));
  expect(count).toMatchObject({ passed: 1, failed: 1, skips: [{ test: 'hardware', reason: 'no KVM' }] });
  expect(count.failures[0]?.error).toContain('missing prerequisite: /nonexistent');
});
