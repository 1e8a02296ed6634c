// Turns a suite into stages. A stage runs one tool, shows its output and counts its results.
import { existsSync, readdirSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { cargoTestInHostVm } from '../host-vm/host-vm.js';
import { PROJECT } from '../lab/project.js';
import { PROJECTS, filesOf, type Project } from './projects.js';
import { hostVmKernel, runsQemuTest, suiteOf } from './select.js';
import type { Check, Suite } from './suites.js';
import { countCargo, countLint, countVitest, stageFailure, type Count } from './tally.js';

export interface Stage {
  readonly name: string;
  readonly run: () => Promise<Count>;
}

/** The shell merges stderr into stdout, which preserves the order of the lines. */
async function run(command: readonly string[], directory = '.') {
  const { failed, stdout } = await execa('bash', ['-c', 'exec "$@" 2>&1', 'bash', ...command], {
    cwd: join(PROJECT, directory),
    stdin: 'ignore',
    stdout: ['pipe', 'inherit'],
    reject: false,
  });
  return { ok: !failed, output: stdout };
}

/** Every call selects the whole workspace. Another selection changes crate features and causes a rebuild. */
const CARGO_TEST = ['test', '--locked', '--workspace', '--no-fail-fast'];

async function cargo(args: readonly string[], directory = 'native'): Promise<Count> {
  const { ok, output } = await run(['cargo', ...CARGO_TEST, ...args], directory);
  return countCargo(output, ok);
}

/** The integration test binaries that have no stage of their own. */
function cargoTargets(): string[] {
  const directory = join(PROJECT, 'native/tests');
  return readdirSync(directory)
    .filter((entry) => entry.endsWith('.rs') || existsSync(join(directory, entry, 'main.rs')))
    .filter((entry) => entry !== 'qemu' && entry !== 'preload')
    .flatMap((entry) => ['--test', entry.replace(/\.rs$/, '')]);
}

const CHECKS: Record<Check, Stage['run']> = {
  lint: async () => {
    const { ok, output } = await run(['npm', 'run', '--silent', 'lint']);
    return countLint(output, ok);
  },
  cargo: () => cargo(['--lib', '--bins', ...cargoTargets()]),
  preload: () => cargo(['--test', 'preload']),
  // These two run each fuzz seed and each micro-benchmark once, to detect targets that no longer work.
  'fuzz-seeds': () => cargo(['--lib', '--target-dir', '../target'], 'native/fuzz'),
  benches: () => cargo(['--bench', '*']),
};

/** Runs one Rust test binary on the host that the suite needs. */
async function testBinary(suite: Suite, target: readonly string[], args: readonly string[]): Promise<Count> {
  if (suite.kvm === undefined) return cargo([...target, '--', ...args]);
  const kernel = hostVmKernel(suite);
  console.log(kernel === undefined ? 'KVM: this machine' : `KVM: nested in the host VM (${kernel} kernel)`);
  // The variable makes each guest require KVM; see native/tests/qemu/common/kvm.rs.
  const here = ['env', 'KEMARI_TEST_KVM=1', 'cargo', ...CARGO_TEST, ...target, '--'];
  const command = kernel === undefined ? here : cargoTestInHostVm(kernel, target);
  const { ok, output } = await run([...command, ...args], 'native');
  return countCargo(output, ok);
}

/** Passes exact names because Cargo's filters match substrings, not prefixes. */
async function qemu(suite: Suite): Promise<Count> {
  const target = ['--test', 'qemu'];
  const list = await execa('cargo', [...CARGO_TEST, ...target, '--', '--list'], {
    cwd: join(PROJECT, 'native'),
    stderr: ['pipe', 'inherit'],
    reject: false,
  });
  if (list.failed) return countCargo(list.stderr, false);
  const names = (list.stdout.match(/^\S+(?=: test$)/gm) ?? []).filter((name) => runsQemuTest(suite, name));
  if (names.length === 0) return stageFailure('no QEMU test matches; correct test/runner/suites.ts');
  return testBinary(suite, target, ['--exact', ...names]);
}

async function vitest(suite: string, project: Project, files: readonly string[]): Promise<Count> {
  const report = join(PROJECT, `cache/reports/${suite}-${project}.json`);
  await rm(report, { force: true });
  const { ok } = await run([
    ...['npx', '--no-install', 'vitest', 'run', '--project', project, '--reporter', 'verbose'],
    ...['--reporter', './test/runner/skip-reasons.ts', '--reporter', 'json', `--outputFile.json=${report}`],
    ...files,
  ]);
  return countVitest(await readFile(report, 'utf8').catch(() => ''), ok);
}

export function stagesOf(suite: Suite): Stage[] {
  const stages: Stage[] = (suite.checks ?? []).map((name) => ({ name, run: CHECKS[name] }));
  for (const { target, filter = '' } of suite.kvm?.binaries ?? []) {
    const name = target.join(' ').replace(/^--(?:test )?/, '');
    stages.push({ name, run: () => testBinary(suite, target, [filter]) });
  }
  if (suite.qemu !== undefined) stages.push({ name: 'qemu', run: () => qemu(suite) });
  for (const project of PROJECTS) {
    const files = filesOf(project).filter((file) => suiteOf('vitest', file) === suite);
    if (files.length > 0) stages.push({ name: project, run: () => vitest(suite.name, project, files) });
  }
  return stages.map((stage) => ({ ...stage, name: `${suite.name}/${stage.name}` }));
}

/** `npm run test:fast`: the tests that need no guest and no cluster. */
export function fastStages(): Stage[] {
  return [
    { name: 'cargo', run: CHECKS.cargo },
    { name: 'unit', run: () => vitest('fast', 'unit', []) },
  ];
}
