import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { expect, onTestFinished, test } from 'vitest';
import { raiseExecutorShare } from '../../../src/pacemaker/workarounds/cpu-share.js';

function niceAfter(env: Record<string, string>, actions: number, parent: string, before: number): number {
  const root = mkdtempSync(`${tmpdir()}/kemari-cpu-share-`);
  onTestFinished(() => {
    rmSync(root, { recursive: true });
  });
  const task = `${root}/${process.ppid}/task/${process.ppid}`;
  for (const folder of [task, `${root}/self`]) mkdirSync(folder, { recursive: true });
  writeFileSync(`${task}/children`, '4711 '.repeat(actions));
  writeFileSync(`${root}/${process.ppid}/comm`, `${parent}\n`);
  writeFileSync(`${root}/self/autogroup`, `/autogroup-7 nice ${before}\n`);
  raiseExecutorShare(env, root);
  return Number(readFileSync(`${root}/self/autogroup`, 'utf8').split(' ').at(-1));
}

test.each([
  { actions: 1, parent: 'pacemaker-execd', before: 0, after: 0 },
  { actions: 2, parent: 'pacemaker-execd', before: 0, after: -3 },
  { actions: 10, parent: 'pacemaker-execd', before: -3, after: -10 },
  { actions: 200, parent: 'pacemaker-execd', before: 0, after: -10 },
  { actions: 10, parent: 'pacemaker-execd', before: -15, after: -15 },
  { actions: 10, parent: 'crm_resource', before: 0, after: 0 },
])(
  'with $actions actions under $parent, the nice value $before becomes $after',
  ({ actions, parent, before, after }) => {
    expect(niceAfter({}, actions, parent, before)).toBe(after);
  },
);

test.each([
  { value: 'no', after: 0 },
  { value: 'False', after: 0 },
  { value: '0', after: 0 },
  { value: 'yes', after: -10 },
  { value: '', after: -10 },
])('with KEMARI_RAISE_CPU_SHARE=$value, the nice value becomes $after', ({ value, after }) => {
  expect(niceAfter({ KEMARI_RAISE_CPU_SHARE: value }, 10, 'pacemaker-execd', 0)).toBe(after);
});
