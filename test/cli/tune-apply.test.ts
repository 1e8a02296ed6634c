import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { expect, onTestFinished, test } from 'vitest';
import { applyChanges } from '../../src/cli/tune-apply.js';
import type { Change, CommandLine } from '../../src/tune/change.js';

test.for<[string, CommandLine, RegExp]>([
  ['a signal', ['sh', '-c', 'kill -HUP $PPID; exec sleep 100'], /interrupted by SIGHUP/],
  ['a failed command', ['false'], /false failed/],
])('tune ends a temporary setting and stops after %s', async ([, step, error]) => {
  const folder = await mkdtemp('/tmp/kemari-tune-');
  onTestFinished(() => rm(folder, { recursive: true }));
  const base = { id: 'property', summary: '', benefit: '', risk: '', other_resources: '', undo: [] } as const;
  const changes: Change[] = [
    {
      ...base,
      commands: [['touch', `${folder}/low`], step],
      restore: ['mv', `${folder}/low`, `${folder}/restored`],
    },
    { ...base, commands: [['touch', `${folder}/next`]] },
  ];
  const { applied, errors } = await applyChanges(changes, () => undefined);
  expect([applied, errors]).toEqual([[], [expect.stringMatching(error)]]);
  expect(['low', 'restored', 'next'].map((name) => existsSync(`${folder}/${name}`))).toEqual([
    false,
    true,
    false,
  ]);
});
