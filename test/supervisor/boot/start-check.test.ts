// A script stands for `kemari check-start`. It counts its runs, and reports a missing kernel or disk.
import {
  appendFile,
  chmod,
  mkdir,
  mkdtemp,
  readFile,
  rename,
  rm,
  symlink,
  truncate,
  writeFile,
} from 'node:fs/promises';
import { expect, onTestFinished, test } from 'vitest';
import { pathsOf } from '../../../src/common/paths.js';
import { StartCheck } from '../../../src/supervisor/boot/start-check.js';

async function settledCheck(lists_inputs = true) {
  const folder = await mkdtemp('/tmp/kemari-start-check-');
  onTestFinished(() => rm(folder, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_RUN_DIR: folder });
  const [kernel, link, disk, absent] = ['kernel', 'link', 'disk [1]*.img', 'absent'].map(
    (name) => `${folder}/${name}`,
  ) as [string, string, string, string];
  await mkdir(paths.run_dir);
  await writeFile(kernel, 'kernel');
  await symlink(kernel, link);
  await writeFile(disk, 'data');
  await writeFile(`${folder}/inputs`, JSON.stringify({ files: [link, absent], written: [disk] }));
  const script = `cd ${folder}; printf + >>runs; test -e kernel || { printf 'no kernel'; exit; }
    ${lists_inputs ? 'cp inputs vm1/start-inputs.json' : ':'}`;
  const check = new StartCheck(paths, ['sh', '-c', script]);
  /** Whether the next check starts the script. */
  const runs = async (): Promise<boolean> => {
    await writeFile(`${folder}/runs`, '');
    await check.obstacle();
    return (await readFile(`${folder}/runs`, 'utf8')) === '+';
  };
  // The first run names the inputs, and the second one follows their fingerprint.
  expect([await runs(), await runs()]).toEqual([true, true]);
  return { check, runs, kernel, disk, absent };
}

type Files = Awaited<ReturnType<typeof settledCheck>>;

test.for<[string, (files: Files) => Promise<unknown>, boolean]>([
  ['nothing', () => Promise.resolve(), false],
  ["a write to the guest's disk", ({ disk }) => appendFile(disk, 'more'), false],
  ['an edit of the same length behind a link', ({ kernel }) => writeFile(kernel, 'KERNEL'), true],
  ['a new file', ({ absent }) => writeFile(absent, ''), true],
  ['another mode of the disk', ({ disk }) => chmod(disk, 0o400), true],
  ['an emptied disk', ({ disk }) => truncate(disk), true],
  ['a missing disk', ({ disk }) => rm(disk), true],
  [
    'a replaced disk',
    ({ disk }) => writeFile(`${disk}.new`, 'data').then(() => rename(`${disk}.new`, disk)),
    true,
  ],
])('whether the check runs after %s', async ([, change, expected]) => {
  const files = await settledCheck();
  await change(files);
  expect([await files.runs(), await files.runs()]).toEqual([expected, false]);
});

test('a check that fails runs each time', async () => {
  const { check, runs, kernel } = await settledCheck();
  await rm(kernel);
  expect(await check.obstacle()).toBe('no kernel');
  expect([await runs(), await runs()]).toEqual([true, true]);
  await writeFile(kernel, 'kernel');
  expect(await check.obstacle()).toBeUndefined();
});

test('a check that names no inputs runs each time', async () => {
  expect(await (await settledCheck(false)).runs()).toBe(true);
});
