// Turns a suite into stages. A stage runs one tool and counts its results.
import { existsSync, readdirSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { cargoTestInHostVm } from '../host-vm/host-vm.js';
import { cargoTestInXenHostVm } from '../host-vm/xen/xen.js';
import { PROJECT } from '../lab/project.js';
import { PROJECTS, filesOf, type Project } from './projects.js';
import type { Run, Stage } from './schedule.js';
import { hostVmKernel, runsTest } from './select.js';
import type { Check, Suite } from './suites.js';
import { countCargo, countLint, countVitest, stageFailure, type Count } from './tally.js';

/** Every call selects the whole workspace. Another selection changes crate features and causes a rebuild. */
const CARGO_TEST = ['test', '--locked', '--workspace', '--no-fail-fast'];

async function cargo(run: Run, args: readonly string[], directory = 'native'): Promise<Count> {
  const { ok, output } = await run(['cargo', ...CARGO_TEST, ...args], directory);
  return countCargo(output, ok);
}

export const isModel = (binary: string) => binary.endsWith('_model');
const hasOwnStage = (binary: string) => isModel(binary) || binary === 'qemu' || binary === 'preload';

/** Cargo's target selection for the binaries in native/tests that match. */
function testTargets(matches: (binary: string) => boolean): string[] {
  const directory = join(PROJECT, 'native/tests');
  return readdirSync(directory)
    .filter((entry) => entry.endsWith('.rs') || existsSync(join(directory, entry, 'main.rs')))
    .map((entry) => entry.replace(/\.rs$/, ''))
    .filter(matches)
    .flatMap((binary) => ['--test', binary]);
}

/** The fuzz crate selects other crate features, so Clippy checks the engine and many dependencies again for it. */
const FUZZ_LINT = 'clippy-fuzz';

async function lint(run: Run, ...args: string[]): Promise<Count> {
  const { ok, output } = await run(['npm', 'run', '--silent', 'lint', '--', ...args]);
  return countLint(output, ok);
}

/** The prefix of the simulator's tests in the engine crate. */
const SIMULATOR = 'simulation::';
/** These tests disable a safeguard to prove that the simulator notices. They test the simulator, not the engine. */
const SIMULATOR_FAULTS = `${SIMULATOR}faults::`;
/** The prefix of the model searches that take too long for `npm run test:fast`. */
const DEEP = 'deep::';

async function allSeeds(run: Run): Promise<Count> {
  const tests = ['--lib', '--', `${SIMULATOR}seeds::`];
  const { ok, output } = await run(
    ['env', 'KEMARI_SIMULATION=0..20000', 'cargo', ...CARGO_TEST, ...tests],
    'native',
  );
  return countCargo(output, ok);
}

const CHECKS: Record<Check, Omit<Stage, 'name'>> = {
  lint: { lane: 'background', run: (run) => lint(run, '--skip', FUZZ_LINT) },
  'fuzz-lint': { lane: 'exclusive', run: (run) => lint(run, '--only', FUZZ_LINT) },
  // One call compiles the test binaries in parallel. The later stages would compile them one after the other.
  'cargo-build': {
    lane: 'background',
    run: (run) => cargo(run, ['--lib', ...testTargets((binary) => !isModel(binary)), '--no-run']),
  },
  simulator: {
    lane: 'background',
    run: (run) => cargo(run, ['--lib', '--', SIMULATOR, '--skip', SIMULATOR_FAULTS]),
  },
  'simulator-faults': { lane: 'background', run: (run) => cargo(run, ['--lib', '--', SIMULATOR_FAULTS]) },
  models: { lane: 'background', run: (run) => cargo(run, [...testTargets(isModel), '--', '--skip', DEEP]) },
  'all-models': { lane: 'exclusive', run: (run) => cargo(run, testTargets(isModel)) },
  'all-seeds': { lane: 'exclusive', run: allSeeds },
  cargo: {
    lane: 'exclusive',
    run: (run) =>
      cargo(run, ['--lib', ...testTargets((binary) => !hasOwnStage(binary)), '--', '--skip', SIMULATOR]),
  },
  preload: { lane: 'exclusive', run: (run) => cargo(run, ['--test', 'preload']) },
  // These two run each fuzz seed and each micro-benchmark once, to detect targets that no longer work.
  'fuzz-seeds': {
    lane: 'exclusive',
    run: (run) => cargo(run, ['--lib', '--target-dir', '../target'], 'native/fuzz'),
  },
  benches: { lane: 'exclusive', run: (run) => cargo(run, ['--bench', '*']) },
};

const checkStage = (name: Check): Stage => ({ name, ...CHECKS[name] });

/** Runs one Rust test binary on the host that the suite needs. */
async function testBinary(
  run: Run,
  suite: Suite,
  target: readonly string[],
  args: readonly string[],
  slowdown = 1,
): Promise<Count> {
  if (suite.xen === true) {
    const { ok, output } = await run([...cargoTestInXenHostVm(target), ...args], 'native');
    return countCargo(output, ok);
  }
  if (suite.kvm === undefined) return cargo(run, [...target, '--', ...args]);
  const kernel = hostVmKernel(suite);
  console.log(kernel === undefined ? 'KVM: this machine' : `KVM: nested in the host VM (${kernel} kernel)`);
  // The variable makes each guest require KVM; see native/tests/qemu/common/kvm.rs.
  const here = ['env', 'KEMARI_TEST_KVM=1', 'cargo', ...CARGO_TEST, ...target, '--'];
  const command = kernel === undefined ? here : cargoTestInHostVm(kernel, target, slowdown);
  const tracker = `KEMARI_TEST_TRACKER=${suite.kvm.tracker ?? 'auto'}`;
  const { ok, output } = await run(['env', tracker, ...command, ...args], 'native');
  return countCargo(output, ok);
}

/** In the host VM, timer interrupts and write faults can take all of this test's guest time, unless the clocks run more slowly. */
const STRESS_TEST = 'kvm_stress::ram_stays_intact_and_the_tsc_deadline_timer_keeps_firing';
const STRESS_SLOWDOWN = 3;
const QEMU_TARGET = ['--test', 'qemu'];

const hasStressStage = (suite: Suite): boolean =>
  hostVmKernel(suite) !== undefined && runsTest(suite, 'qemu', STRESS_TEST);

const stress = (run: Run, suite: Suite): Promise<Count> =>
  testBinary(run, suite, QEMU_TARGET, ['--exact', STRESS_TEST], STRESS_SLOWDOWN);

/** Passes exact names because Cargo's filters match substrings, not prefixes. */
async function qemu(run: Run, suite: Suite): Promise<Count> {
  const list = await execa('cargo', [...CARGO_TEST, ...QEMU_TARGET, '--', '--list'], {
    cwd: join(PROJECT, 'native'),
    stderr: ['pipe', 'inherit'],
    reject: false,
  });
  if (list.failed) return countCargo(list.stderr, false);
  const names = (list.stdout.match(/^\S+(?=: test$)/gm) ?? []).filter(
    (name) => runsTest(suite, 'qemu', name) && !(name === STRESS_TEST && hasStressStage(suite)),
  );
  if (names.length === 0) return stageFailure('no QEMU test matches; correct test/runner/suites.ts');
  return testBinary(run, suite, QEMU_TARGET, ['--exact', ...names]);
}

async function vitest(run: Run, suite: string, project: Project, files: readonly string[]): Promise<Count> {
  const report = join(PROJECT, `cache/reports/${suite}-${project}.json`);
  await rm(report, { force: true });
  const { ok } = await run([
    ...[
      'npx',
      '--no-install',
      'vitest',
      'run',
      '--project',
      project,
      '--reporter',
      './test/runner/compact-reporter.ts',
    ],
    ...['--reporter', './test/runner/skip-reasons.ts', '--reporter', 'json', `--outputFile.json=${report}`],
    ...files,
  ]);
  return countVitest(await readFile(report, 'utf8').catch(() => ''), ok);
}

export function stagesOf(suite: Suite): Stage[] {
  const stages = (suite.checks ?? []).map(checkStage);
  for (const { target, filter = '' } of suite.kvm?.binaries ?? []) {
    const name = target.join(' ').replace(/^--(?:test )?/, '');
    stages.push({ name, lane: 'exclusive', run: (run) => testBinary(run, suite, target, [filter]) });
  }
  if (suite.qemu !== undefined)
    stages.push({ name: 'qemu', lane: 'exclusive', run: (run) => qemu(run, suite) });
  if (hasStressStage(suite))
    stages.push({ name: 'stress', lane: 'exclusive', run: (run) => stress(run, suite) });
  for (const project of PROJECTS) {
    const files = filesOf(project).filter((file) => runsTest(suite, 'vitest', file));
    if (files.length > 0)
      stages.push({
        name: project,
        lane: 'foreground',
        run: (run) => vitest(run, suite.name, project, files),
      });
  }
  return stages.map((stage) => ({ ...stage, name: `${suite.name}/${stage.name}` }));
}

/** `npm run test:fast`: the tests that need no guest and no cluster. */
export function fastStages(): Stage[] {
  return [
    ...(['simulator', 'simulator-faults', 'models', 'cargo'] as const).map(checkStage),
    { name: 'unit', lane: 'foreground', run: (run) => vitest(run, 'fast', 'unit', []) },
    { name: 'isolated', lane: 'foreground', run: (run) => vitest(run, 'fast', 'isolated', []) },
  ];
}
