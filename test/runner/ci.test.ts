// Runs ci.sh in a small checkout, with mocks of the KVM check and of the programs that it starts.
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { PROJECT } from '../lab/project.js';

const FILES = {
  'test/runner/ci.sh': await readFile(join(PROJECT, 'test/runner/ci.sh'), 'utf8'),
  'test/runner/requirements.sh': 'require_kvm() { [ -n "${KVM:-}" ] || { echo no KVM; return 1; }; }',
  'test/runner/run.sh': 'echo "run.sh $*"',
  'test/host-vm/run.sh': 'echo host VM; shift; KVM=1 KEMARI_IN_HOST_VM=1 exec "$@"',
  'packaging/build/dependencies.sh': 'echo "$1"; [ "$1" != "${FAILS:-}" ]',
  'bin/npm': '#!/bin/sh\necho "npm $*"; exit "${CODE:-0}"',
  'dist/kemari': '#!/bin/sh\necho "{\\"accel\\":\\"${ACCEL:-kvm}\\"}"; exit "${CODE:-0}"',
};
const REPORT = '{"accel":"kvm"}';

async function ci(line: string, variables: Record<string, string> = {}) {
  const root = await mkdtemp(join(tmpdir(), 'kemari-ci-'));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const [file, text] of Object.entries(FILES)) {
    await mkdir(dirname(join(root, file)), { recursive: true });
    await writeFile(join(root, file), text, { mode: 0o755 });
  }
  const env = { PATH: `${root}/bin:/usr/bin:/bin`, ...variables };
  const words = [join(root, 'test/runner/ci.sh'), ...line.split(' ')];
  const { exitCode, stdout, stderr } = await execa('bash', words, { env, extendEnv: false, reject: false });
  const report = await readFile(join(root, 'cache/reports/selftest.json'), 'utf8').catch(() => '');
  return { exitCode, stdout, stderr, report: report.trim() };
}

test.for([
  ['test', 'npm test'],
  ['suite kvm', 'npm run test:long -- kvm'],
  ['bench', 'npm run bench -- --kvm'],
  ['selftest', `run.sh setup\n${REPORT}`],
] as const)('the step %s needs KVM, and returns the exit code of its command', async ([step, stdout]) => {
  expect(await ci(step)).toMatchObject({ exitCode: 1, stdout: '', stderr: 'no KVM' });
  expect(await ci(step, { KVM: '1' })).toMatchObject({ exitCode: 0, stdout });
  expect(await ci(step, { KVM: '1', CODE: '3' })).toMatchObject({ exitCode: 3, stdout });
});

test('a selftest that falls back to TCG fails, and keeps its report', async () => {
  const { exitCode, stderr, report } = await ci('selftest', { KVM: '1', ACCEL: 'tcg' });
  expect([exitCode, report]).toEqual([1, '{"accel":"tcg"}']);
  expect(stderr).toContain('did not use KVM');
});

test('--host-vm builds on this machine, and runs the selftest in the host VM', async () => {
  const stdout = `run.sh setup\nhost VM\n${REPORT}`;
  expect(await ci('--host-vm selftest')).toMatchObject({ exitCode: 0, stdout, report: REPORT });
});

test('the step advisories needs no KVM, and makes both lookups even if one fails', async () => {
  const stdout = 'npm-advisories\ninstall\ncrate-advisories';
  expect(await ci('advisories')).toMatchObject({ exitCode: 0, stdout });
  expect(await ci('advisories', { FAILS: 'npm-advisories' })).toMatchObject({ exitCode: 1, stdout });
});

test.for(['dance', 'suite', 'test kvm'])('"%s" is refused', async (line) => {
  const { exitCode, stderr } = await ci(line, { KVM: '1' });
  expect([exitCode, stderr]).toEqual([2, expect.stringContaining('usage: ci.sh')]);
});
