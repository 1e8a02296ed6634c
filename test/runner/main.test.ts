// Runs the real runner in a small checkout, with mocks of npm, Cargo and Vitest.
import { appendFile, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { commitAll } from '../fixtures/git.js';
import { PROJECT } from '../lab/project.js';
import { GATE, LONG_SUITES } from './suites.js';

const assertionResults = [{ status: 'skipped', fullName: 'no reason' }];
const report = {
  numPassedTests: 1,
  numFailedTests: 0,
  success: true,
  testResults: [{ name: 'a', assertionResults }],
};
const tool = (script: string) => `#!/bin/sh\necho "$*" >>"$CALLS"\neval "$HOOK"\n${script}\n`;
const FILES = {
  '.gitignore': 'cache\n',
  'package.json': '{}',
  'cache/reports/calls': '',
  'native/tests/disk_model.rs': '',
  'native/tests/added/main.rs': '',
  'native/tests/qemu/main.rs': '',
  'test/a.test.ts': '',
  'test/scenarios/default/fencing.test.ts': '',
  'test/scenarios/ceph/ceph.test.ts': '',
  'test/scenarios/faults/crash.test.ts': '',
  'test/scenarios/faults/hangs.test.ts': '',
  'test/scenarios/upgrade/last-release.test.ts': '',
  'test/runner/durations.json': '{"xen": {"duration_s": 61, "commit": "abc1234"}}',
  'bin/npm': tool('echo "== eslint"; echo "lint passed"'),
  'bin/cargo': tool(`case $* in
    *--list) printf '%s: test\\n' failover::a new_failover::b power_off::c ;;
    *--no-run) ;;
    *) echo "test result: ok. 1 passed; 0 failed; 0 ignored" ;; esac`),
  'bin/npx': tool(`for word; do case $word in
    --outputFile.json=*) echo '${JSON.stringify(report)}' >"\${word#*=}" ;; esac; done`),
};

async function checkout() {
  const root = await mkdtemp(join(tmpdir(), 'kemari-runner-'));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const [file, text] of Object.entries(FILES)) {
    await mkdir(dirname(join(root, file)), { recursive: true });
    await writeFile(join(root, file), text, { mode: 0o755 });
  }
  await symlink(join(PROJECT, 'node_modules'), join(root, 'node_modules'));
  const outfile = join(root, 'runner.mjs');
  const entryPoints = [join(PROJECT, 'test/runner/main.ts')];
  await build({ entryPoints, outfile, bundle: true, platform: 'node', format: 'esm', packages: 'external' });
  const calls = join(root, 'cache/reports/calls');
  const run = async (args: readonly string[], variables: Record<string, string> = {}) => {
    await writeFile(calls, '');
    const env = {
      PATH: `${root}/bin:/usr/bin:/bin`,
      CALLS: calls,
      KEMARI_BUILT_TREE: undefined,
      ...variables,
    };
    const { exitCode, stdout, stderr } = await execa(process.execPath, [outfile, ...args], {
      env,
      reject: false,
    });
    return {
      exitCode,
      stdout,
      stderr,
      total: stdout.split('\n').at(-1),
      calls: await readFile(calls, 'utf8'),
    };
  };
  return { root, run };
}

const runner = async (...args: string[]) => (await checkout()).run(args);

test('npm test runs only the default suite, and fails on a skip without a reason', async () => {
  const { exitCode, total, calls } = await runner('run', 'test');
  expect([exitCode, total]).toEqual([1, '7 passed, 2 failed']);
  expect(calls).toContain('--lib -- simulation:: --skip simulation::faults::\n');
  expect(calls).toContain('--lib --test added -- --skip simulation::\n');
  expect(calls).toContain('lint -- --skip clippy-fuzz\n');
  expect(calls).toContain('--lib --test added --test qemu --no-run\n');
  expect(calls).not.toContain('disk_model');
  expect(calls).toContain('--exact failover::a\n');
  expect(calls).toContain('.json test/scenarios/default/fencing.test.ts\n');
});

test('test:fast accepts and lists a skip without a reason', async () => {
  const { exitCode, total, stdout, calls } = await runner('run', 'test-fast');
  expect(calls).toContain('--no-fail-fast --test disk_model -- --skip deep::\n');
  expect([exitCode, total]).toEqual([0, '6 passed, 0 failed, 2 skipped']);
  expect(stdout).toContain('skipped: unit > a > no reason');
});

test('a new QEMU module runs in the engine suite', async () => {
  const { exitCode, total, calls } = await runner('run', 'test-long', 'engine');
  expect([exitCode, total]).toEqual([0, '1 passed, 0 failed']);
  expect(calls).toContain('--exact new_failover::b power_off::c\n');
});

test('the models suite also runs the searches that test:fast leaves out', async () => {
  const { calls } = await runner('run', 'test-long', 'models');
  expect(calls).toContain('--no-fail-fast --test disk_model\n');
});

test('a suite that matches no QEMU test fails', async () => {
  expect(await runner('run', 'test-long', 'devices')).toMatchObject({
    exitCode: 1,
    total: '0 passed, 1 failed',
  });
});

test.for([
  ['test-long', 'unknown suite "engin"; choose from: default, core, engine, devices'],
  ['test', 'use "npm run test:long -- SUITE"'],
] as const)('%s rejects an unknown argument before the setup', async ([script, message]) => {
  const { exitCode, stdout, stderr } = await runner('needs', script, 'engin');
  expect([exitCode, stdout]).toEqual([2, '']);
  expect(stderr).toContain(message);
});

test('the list describes every long suite, with its duration if it was measured', async () => {
  const list = (await runner('list')).stdout.replace(/ +/g, ' ');
  for (const { name, description } of LONG_SUITES)
    expect(list).toContain(`\n${name} ${name === 'xen' ? '2 min' : 'not measured'} ${description}`);
  expect(list).toContain(`All long suites: 2 min, plus ${LONG_SUITES.length - 1} not measured`);
});

test('only the last passed run of a suite changes its recorded duration', async () => {
  const { root, run } = await checkout();
  const refused = await run(['record-durations']);
  expect([refused.exitCode, refused.stderr]).toEqual([2, expect.stringContaining('no suite has passed')]);
  const runs = [
    { suite: 'engine', duration_s: 100, passed: 1, failed: 0 },
    { suite: 'engine', duration_s: 200, passed: 1, failed: 0 },
    { suite: 'engine', duration_s: 300, passed: 1, failed: 1 },
    { suite: 'xen', duration_s: 400, passed: 0, failed: 0 },
    { suite: 'removed', duration_s: 500, passed: 1, failed: 0 },
  ].map((one) => JSON.stringify({ ...one, digest: '', commit: 'def5678', time: '', skips: [] }));
  await writeFile(join(root, 'cache/long-results.jsonl'), runs.join('\n'));
  expect(await run(['record-durations'])).toMatchObject({ exitCode: 0 });
  expect(JSON.parse(await readFile(join(root, 'test/runner/durations.json'), 'utf8'))).toEqual({
    engine: { duration_s: 200, commit: 'def5678' },
    xen: { duration_s: 61, commit: 'abc1234' },
  });
});

test('the gate runs npm test, the core tests and its long suites, and stores their results', async () => {
  const { root, run } = await checkout();
  commitAll(root);
  const { calls } = await run(['run', 'test-long', '--gate']);
  expect(calls).toContain('lint -- --skip clippy-fuzz\n');
  expect(calls).toContain('--exact power_off::c\n');
  expect(calls).toContain(
    '.json test/scenarios/faults/crash.test.ts test/scenarios/upgrade/last-release.test.ts\n',
  );
  expect(calls).not.toContain('ceph');
  const { stdout } = await run(['status', 'test-long', '--gate', '--status']);
  expect(stdout.match(/^[a-z]+(?= {2})/gm)).toEqual(GATE);
  expect(stdout).not.toContain('not run');
});

test('an interrupted run keeps its results, and --resume runs only the rest', async () => {
  const { root, run } = await checkout();
  const commit = commitAll(root);
  const suites = ['test-long', 'engine', 'models'];
  const interrupt = 'case $* in *disk_model*) kill -KILL $PPID ;; esac';
  expect(await run(['run', ...suites], { HOOK: interrupt })).toMatchObject({ exitCode: undefined });
  await appendFile(join(root, 'cache/long-results.jsonl'), '\n{"suite":"trunc');
  const { exitCode, stdout } = await run(['status', ...suites, '--status']);
  expect(stdout).toMatch(new RegExp(`^engine +passed +1 +0 +0 +${commit} .*\nmodels +not run$`, 'm'));
  expect(exitCode).toBe(1);

  const resumed = await run(['run', ...suites, '--resume']);
  expect(resumed).toMatchObject({ exitCode: 0, total: '3 passed, 0 failed' });
  expect(resumed.stdout).toContain('2 of 2 suites passed');
  expect(resumed.calls).not.toContain('--test qemu');
  expect((await run(['needs', ...suites, '--resume'])).stdout).toMatch(/^0\n\n\n\{/);
  expect((await run(['run', 'test-long', 'engine'])).calls).toContain('--test qemu');
});

test('a result is not stored if a file changes during the build or the suite', async () => {
  const { root, run } = await checkout();
  commitAll(root);
  const args = ['test-long', 'engine', '--resume'];
  const built = (await run(['needs', ...args])).stdout.split('\n').at(-1) ?? '';
  const during_suite = await run(['run', ...args], { HOOK: 'echo edit >>tests/qemu/main.rs' });
  const during_build = await run(['run', ...args], { KEMARI_BUILT_TREE: built });
  for (const { exitCode, stdout, stderr } of [during_suite, during_build]) {
    expect(stderr).toContain('The result of engine is not stored, because files changed');
    expect(stdout).toContain('engine  not run');
    expect(exitCode).toBe(1);
  }
});

test('--resume needs a Git checkout', async () => {
  const { exitCode, stderr } = await runner('needs', 'test-long', '--resume');
  expect(stderr).toContain('is not a Git checkout');
  expect(exitCode).toBe(2);
});
