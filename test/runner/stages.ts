// Turns a suite into stages. A stage runs one tool and counts its results.
import { existsSync, readdirSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { execa } from 'execa';
import { cargoTestInHostVm } from '../host-vm/host-vm.js';
import { cargoTestInXenHostVm } from '../host-vm/xen/xen.js';
import { PROJECT } from '../lab/project.js';
import { ONE_CORE_FILES, PACKAGE_WRITERS } from './one-core.js';
import { PROJECTS, filesOf, type Project } from './projects.js';
import type { Run, Stage } from './schedule.js';
import { hostVmKernel, runsTest } from './select.js';
import type { Check, Suite } from './suites.js';
import { countCargo, countLint, countVitest, stageFailure, type Count } from './tally.js';

/** The files on which a result depends. `engine` leaves out the agent, the Vitest files and the manual; see inputs.ts. */
export type Scope = 'engine' | 'all';

export interface SuiteStage extends Stage {
  readonly scope: Scope;
  /** The stage runs one host VM or one test cluster at a time, so it leaves a core to another such stage. */
  readonly is_one_core?: boolean;
  /** See `PACKAGE_WRITERS`. */
  readonly writes_packages?: boolean;
}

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
  const host = kernel === undefined ? 'this machine' : `nested in the host VM (${kernel} kernel)`;
  console.log(`KVM of ${suite.name}: ${host}`);
  // The variable makes each guest require KVM; see native/tests/qemu/common/kvm.rs.
  const here = ['env', 'KEMARI_TEST_KVM=1', 'cargo', ...CARGO_TEST, ...target, '--'];
  const command =
    kernel === undefined ? here : cargoTestInHostVm(kernel, target, slowdown, suite.kvm.memory_mib);
  const { ok, output } = await run([...command, ...args], 'native');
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

async function vitest(run: Run, stage: string, project: Project, files: readonly string[]): Promise<Count> {
  const report = join(PROJECT, `cache/reports/${stage}.json`);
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

const SCRIPTS = {
  fuzz: ['test/runner/fuzz.mjs', 'run'],
  chaos: ['test/runner/bundled.mjs', 'chaos'],
} as const;

/** The whole run counts as one test. */
async function script(run: Run, { name, args }: NonNullable<Suite['script']>): Promise<Count> {
  const { ok, output } = await run(['node', ...SCRIPTS[name], ...args]);
  if (ok) return { passed: 1, failed: 0, failures: [], skips: [] };
  return stageFailure(output.split('\n').findLast((line) => /FAILED|to reproduce/.test(line)));
}

const usesHostVm = (suite: Suite): boolean => suite.xen === true || hostVmKernel(suite) !== undefined;

/** The stages that run Rust test binaries on the host that the suite needs. */
function binaryStages(suite: Suite): SuiteStage[] {
  const common = { lane: 'exclusive', scope: 'engine', is_one_core: usesHostVm(suite) } as const;
  const stages = (suite.kvm?.binaries ?? []).map(({ target, filter = '' }): SuiteStage => {
    const name = target.join(' ').replace(/^--(?:test )?/, '');
    return { ...common, name, run: (run) => testBinary(run, suite, target, [filter]) };
  });
  if (suite.qemu !== undefined) stages.push({ ...common, name: 'qemu', run: (run) => qemu(run, suite) });
  if (hasStressStage(suite)) stages.push({ ...common, name: 'stress', run: (run) => stress(run, suite) });
  return stages;
}

function vitestStages(suite: Suite, project: Project, project_files: readonly string[]): SuiteStage[] {
  const files = project_files.filter((file) => runsTest(suite, 'vitest', file));
  const stage = (name: string, own: readonly string[]): SuiteStage => ({
    name,
    lane: 'foreground',
    scope: 'all',
    run: (run) => vitest(run, `${suite.name}-${name}`, project, own),
  });
  const others = files.filter((file) => !ONE_CORE_FILES.includes(file));
  return [
    ...(others.length > 0 ? [stage(project, others)] : []),
    ...files
      .filter((file) => ONE_CORE_FILES.includes(file))
      .map((file) => ({
        ...stage(basename(file, '.test.ts'), [file]),
        is_one_core: true,
        writes_packages: PACKAGE_WRITERS.includes(file),
      })),
  ];
}

/** `filesOf` reads every test file, so all suites share one listing. */
let listing: readonly { project: Project; files: readonly string[] }[] | undefined;

export function stagesOf(suite: Suite): SuiteStage[] {
  listing ??= PROJECTS.map((project) => ({ project, files: filesOf(project) }));
  const stages: SuiteStage[] = [
    ...(suite.checks ?? []).map((check): SuiteStage => ({
      ...checkStage(check),
      scope: check === 'lint' ? 'all' : 'engine',
    })),
    ...binaryStages(suite),
    ...listing.flatMap(({ project, files }) => vitestStages(suite, project, files)),
  ];
  const wanted = suite.script;
  if (wanted !== undefined)
    stages.push({
      name: wanted.name,
      lane: 'exclusive',
      scope: 'all',
      // A chaos run has one test cluster. Vitest also runs two of those at once.
      is_one_core: wanted.name === 'chaos',
      run: (run) => script(run, wanted),
    });
  return stages.map((stage) => ({ ...stage, name: `${suite.name}/${stage.name}` }));
}

/** Builds what test/host-vm/cargo-test.sh would build for these suites. */
export function buildForHostVm(suites: readonly Suite[]): Stage[] {
  // The suite `backports` calls that script from a Vitest file.
  if (!suites.some((suite) => usesHostVm(suite) || suite.name === 'backports')) return [];
  const targets = [...new Set(suites)]
    .flatMap(({ kvm }) => kvm?.binaries ?? [])
    .flatMap(({ target }) => target);
  const build = async (run: Run): Promise<Count> => {
    const count = await cargo(run, [...QEMU_TARGET, ...targets, '--no-run']);
    await run(['cargo', 'build', '--locked', '--profile', 'test', '-p', 'kemari-preload'], 'native');
    return count;
  };
  return [{ name: 'build for the host VM', lane: 'exclusive', run: build }];
}

/** `npm run test:fast`: the tests that need no guest and no cluster. */
export function fastStages(): Stage[] {
  return [
    ...(['simulator', 'simulator-faults', 'models', 'cargo'] as const).map(checkStage),
    { name: 'unit', lane: 'foreground', run: (run) => vitest(run, 'fast-unit', 'unit', []) },
    { name: 'isolated', lane: 'foreground', run: (run) => vitest(run, 'fast-isolated', 'isolated', []) },
  ];
}
