import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { PROJECT } from '../lab/project.js';

test('the output of a test has one header, and no colours with NO_COLOR', async () => {
  await mkdir(join(PROJECT, 'cache'), { recursive: true });
  const cwd = await mkdtemp(join(PROJECT, 'cache/reporter-'));
  onTestFinished(() => rm(cwd, { recursive: true }));
  await writeFile(join(cwd, 'vitest.config.mjs'), 'export default {};');
  await writeFile(
    join(cwd, 'a.test.ts'),
    `import { setTimeout } from 'node:timers/promises';
    import { test } from 'vitest';
    test('first', async () => { console.log('one'); await setTimeout(10); console.log('two'); });
    test('second', () => { console.error('three'); });`,
  );
  const { stdout } = await execa('vitest', ['run', `--reporter=${PROJECT}/test/runner/compact-reporter.ts`], {
    cwd,
    preferLocal: true,
    env: { NO_COLOR: '1' },
  });
  expect(stdout.match(/^(?:output of .*|one|two|three)$/gm)).toEqual([
    ...['output of a.test.ts > first', 'one', 'two'],
    ...['output of a.test.ts > second', 'three'],
  ]);
  expect(stdout).not.toContain('\u001b');
});
