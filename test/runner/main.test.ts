// Runs the real runner in a small checkout, with mocks of npm, Cargo and Vitest.
import { appendFile, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { availableParallelism, freemem, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { commitAll } from '../fixtures/git.js';
import { PROJECT } from '../lab/project.js';
import { ALL_SUITES, CHAOS_SEED, GATE } from './release.js';
import { LONG_SUITES } from './suites.js';

const assertionResults = [{ status: 'skipped', fullName: 'no reason' }];
const report = {
  numPassedTests: 1,
  numFailedTests: 0,
  success: true,
  testResults: [{ name: 'a', assertionResults }],
};
const tool = (script: string) => `#!/bin/sh\necho "$*" >>"$CALLS"\neval "$HOOK"\n${script}\n`;
const XEN_PASS = { duration_s: 61, commit: 'abc1234', time: '2026-01-02T03:04:05.000Z' };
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
  'test/scenarios/nfs/stale-lock.test.ts': '',
  'test/scenarios/tutorial/tutorial.test.ts': '',
  'test/scenarios/witness/witness.test.ts': '',
  'test/host-vm/cargo-test.sh': tool('echo "test result: ok. 1 passed; 0 failed; 0 ignored"'),
  'bin/node': tool(''),
  'test/runner/durations.json': JSON.stringify({ xen: XEN_PASS }),
  'bin/npm': tool('echo "== eslint"; echo "lint passed"'),
  'bin/cargo': tool(`case $* in
    *--list) printf '%s: test\\n' failover::a new_failover::b power_off::c nfs::d rdma::host_vm::e ;;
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
    expect(list).toContain(
      `\n${name} ${name === 'xen' ? '2 min 2026-01-02 abc1234' : 'not measured'} ${description}`,
    );
  expect(list).toContain(`All long suites: 2 min, plus ${LONG_SUITES.length - 1} not measured`);
});

test('only the last passed run of a suite changes its recorded duration', async () => {
  const { root, run } = await checkout();
  const refused = await run(['record-durations']);
  expect([refused.exitCode, refused.stderr]).toEqual([2, expect.stringContaining('no suite has passed')]);
  const time = '2026-02-03T04:05:06.000Z';
  const runs = [
    { stage: 'engine/qemu', duration_s: 100, passed: 1, failed: 0 },
    { stage: 'engine/qemu', duration_s: 200, passed: 1, failed: 0 },
    { stage: 'engine/qemu', duration_s: 300, passed: 1, failed: 1 },
    { stage: 'xen/qemu', duration_s: 400, passed: 0, failed: 0 },
    { stage: 'removed/qemu', duration_s: 500, passed: 1, failed: 0 },
    { stage: 'models/all-seeds', duration_s: 600, passed: 1, failed: 0 },
    { stage: 'nfs/qemu', duration_s: 70, passed: 1, failed: 0 },
    { stage: 'nfs/stale-lock', duration_s: 8, passed: 1, failed: 0 },
    { suite: 'ceph', duration_s: 900, passed: 1, failed: 0 },
  ].map((one) => JSON.stringify({ ...one, digest: '', commit: 'def5678', time, skips: [] }));
  await writeFile(join(root, 'cache/long-results.jsonl'), runs.join('\n'));
  expect(await run(['record-durations'])).toMatchObject({ exitCode: 0 });
  expect(JSON.parse(await readFile(join(root, 'test/runner/durations.json'), 'utf8'))).toEqual({
    engine: { duration_s: 200, commit: 'def5678', time },
    nfs: { duration_s: 78, commit: 'def5678', time, stages_s: { 'nfs/qemu': 70, 'nfs/stale-lock': 8 } },
    xen: XEN_PASS,
  });
});

test('--release runs npm test, the core tests and its long suites, and stores their results', async () => {
  const { root, run } = await checkout();
  commitAll(root);
  const { calls } = await run(['run', 'test-long', '--release']);
  expect(calls).toContain('lint -- --skip clippy-fuzz\n');
  expect(calls).toContain('--exact power_off::c\n');
  expect(calls).toContain(
    '.json test/scenarios/faults/crash.test.ts test/scenarios/upgrade/last-release.test.ts\n',
  );
  expect(calls).not.toContain('ceph');
  expect(calls.match(/chaos .*/g)).toEqual([`chaos --minutes 30 --seed ${CHAOS_SEED} --admin`]);
  const { stdout } = await run(['status', 'test-long', '--release', '--status']);
  expect(stdout.match(/^[a-z-]+(?= {2})/gm)?.sort()).toEqual(GATE.toSorted());
  expect(stdout).toMatch(/^chaos-admin +passed /m);
});

test('an interrupted run keeps its results, and --resume runs only the rest', async () => {
  const { root, run } = await checkout();
  const commit = commitAll(root);
  const suites = ['test-long', 'engine', 'models'];
  const interrupt = 'case $* in *disk_model*) kill -KILL $PPID ;; esac';
  expect(await run(['run', ...suites], { HOOK: interrupt })).toMatchObject({ exitCode: undefined });
  await appendFile(join(root, 'cache/long-results.jsonl'), '\n{"suite":"trunc');
  const { exitCode, stdout } = await run(['status', ...suites, '--status']);
  expect(stdout).toMatch(new RegExp(`^engine +passed +1 +0 +0 +${commit} .*\nmodels +incomplete `, 'm'));
  expect(exitCode).toBe(1);

  const resumed = await run(['run', ...suites, '--resume']);
  expect(resumed).toMatchObject({ exitCode: 0, total: '2 passed, 0 failed' });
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
    expect(stderr).toContain('The result of engine/qemu is not stored, because files changed');
    expect(stdout).toContain('engine  not run');
    expect(exitCode).toBe(1);
  }
});

test('--resume needs a Git checkout', async () => {
  const { exitCode, stderr } = await runner('needs', 'test-long', '--resume');
  expect(stderr).toContain('is not a Git checkout');
  expect(exitCode).toBe(2);
});

test('two host VMs run side by side after one build, and each has its own log', async (context) => {
  context.skip(availableParallelism() < 2 || freemem() < 8 * 2 ** 30, 'needs two cores and 8 GiB of memory');
  const { root, run } = await checkout();
  // Each mock of the host VM waits for the other.
  const meet = `case $* in *--kernel*) touch "$CALLS.vm$$"; echo "ran $*"
    timeout 60 sh -c 'until [ "$(ls "$CALLS".vm* | wc -l)" = 2 ]; do sleep 0.05; done' || exit 1 ;; esac`;
  const { stdout, calls, total } = await run(['run', 'test-long', 'rdma', 'xen', 'engine'], {
    HOOK: `${meet}; case $* in *--list) echo 'xen::f: test' ;; esac`,
  });
  expect(total).toBe('3 passed, 0 failed');
  expect(calls).toMatch(/new_failover::b[^]*--no-run[^]*kemari-preload[^]*--kernel/);
  expect(stdout).not.toContain('ran ');
  expect(await readFile(join(root, 'cache/logs/xen/qemu.log'), 'utf8')).toMatch(/^ran .*xen::f\ntest result/);
  expect(await readFile(join(root, 'cache/logs/engine/qemu.log'), 'utf8')).toContain('test result');
});

test('an edit of the agent keeps the result of a Rust stage', async () => {
  const { root, run } = await checkout();
  commitAll(root);
  await run(['run', 'test-long', 'nfs']);
  await mkdir(join(root, 'src'));
  await writeFile(join(root, 'src/main.ts'), '');
  expect((await run(['status', 'test-long', 'nfs'])).stdout).toMatch(/^nfs +incomplete/m);
  const { calls } = await run(['run', 'test-long', 'nfs', '--resume']);
  expect(calls).toContain('stale-lock.test.ts');
  expect(calls).not.toContain('--test qemu');
});

test('--all continues after a failure, and --resume repeats only the failed stages', async () => {
  const { root, run } = await checkout();
  commitAll(root);
  const HOOK = 'case $* in *--admin) echo "3  standby: FAILED: no reply"; exit 1 ;; esac';
  const { exitCode, stdout, calls } = await run(['run', 'test-long', '--all'], { HOOK });
  expect(exitCode).toBe(1);
  expect(calls).toMatch(/lint -- --skip[^]*fuzz\.mjs run\n[^]*nfs::d/);
  expect(calls.match(/chaos --minutes 30 --seed \d+ /g)).toHaveLength(6);
  expect(calls.match(/crash\.test\.ts/g)).toHaveLength(1);
  expect(stdout).toMatch(/^chaos-admin +failed .*\nchaos-witness +passed [^]*^wall time .*: \d+ min$/m);
  expect(stdout).toContain('3  standby: FAILED: no reply');
  const resumed = await run(['run', 'test-long', '--all', '--resume']);
  expect(resumed.calls.match(/chaos .*/g)).toEqual([`chaos --minutes 30 --seed ${CHAOS_SEED} --admin`]);
  expect(resumed.calls).not.toContain('lint');
});

test('--oldest runs the suites with the oldest passes, and the next call takes the following ones', async () => {
  const { root, run } = await checkout();
  const pass = (day: string) => ({
    duration_s: 600,
    commit: 'abc1234',
    time: `2026-01-${day}T00:00:00.000Z`,
  });
  const passes = {
    ...Object.fromEntries(ALL_SUITES.map(({ name }) => [name, pass('09')])),
    models: pass('01'),
    engine: pass('02'),
    ceph: pass('03'),
  };
  await writeFile(join(root, 'test/runner/durations.json'), JSON.stringify(passes));
  // A suite without a file would take no time.
  for (const prefix of LONG_SUITES.flatMap(({ vitest = [] }) => vitest.slice(0, 1))) {
    const file = join(root, prefix.replace(/\/$/, '/a.test.ts'));
    await mkdir(dirname(file), { recursive: true });
    await writeFile(file, '');
  }
  commitAll(root);
  const first = await run(['run', 'test-long', '--oldest', '20']);
  expect(first.stdout).toMatch(/^models +passed .*\nengine +passed [^]*^2 of 2 suites passed/m);
  expect(first.exitCode).toBe(0);
  expect((await run(['status', 'test-long', '--oldest=10', '--status'])).stdout).toMatch(/^ceph +not run/m);
});
