// Checks the suite table against the test sources.
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { PROJECT } from '../lab/project.js';
import { readDurations } from './durations.js';
import { suiteNeeds } from './needs.js';
import { ONE_CORE_FILES } from './one-core.js';
import { wallTimeOf } from './plan.js';
import { PROJECTS, filesOf } from './projects.js';
import { GATE, GATE_MINUTES_MAX } from './release.js';
import { SUITES, hostVmKernel, longSuites, runsTest, selectSuites, suiteOf } from './select.js';
import { stagesOf } from './stages.js';
import { CORE_SUITE, DEFAULT_SUITE, LONG_SUITES } from './suites.js';

const read = (file: string) => readFileSync(join(PROJECT, file), 'utf8');
const paths = readdirSync(join(PROJECT, 'native/tests/qemu'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.rs') && file !== 'main.rs')
  .map((file) => file.replace(/\.rs$/, ''));
const modules = paths.filter((path) => !path.includes('/'));

/** Each test with its source, including the helpers but not the imports or other tests of its module. */
const qemuTests = paths.flatMap((path) => {
  const pattern = /^#\[test\]\n[^]*?^fn (\w+)[^]*?^\}/gm;
  const text = read(`native/tests/qemu/${path}.rs`);
  const helpers = text.replace(pattern, '').replace(/^use [^;]*;/gm, '');
  return [...text.matchAll(pattern)].map(([body, name = '']) => ({
    name: `${path.replaceAll('/', '::')}::${name}`,
    source: helpers + body,
  }));
});
const vitestFiles = PROJECTS.flatMap(filesOf).map((name) => ({ name, source: read(name) }));
const TESTS = { qemu: qemuTests, vitest: vitestFiles };
const KINDS = ['qemu', 'vitest'] as const;

test.for(KINDS)('every %s test belongs to exactly one suite', (kind) => {
  expect(TESTS[kind].length).toBeGreaterThan(50);
  expect(TESTS[kind].filter(({ name }) => suiteOf(kind, name) === undefined)).toEqual([]);
  const prefixes = SUITES.flatMap((suite) => suite[kind] ?? []);
  expect(prefixes).toEqual([...new Set(prefixes)]);
});

test.for(KINDS)('every %s prefix matches a test', (kind) => {
  const prefixes = SUITES.flatMap((suite) => [
    ...(suite[kind] ?? []),
    ...(suite.repeats ?? []).filter((prefix) => prefix.startsWith('test/') === (kind === 'vitest')),
  ]);
  expect(prefixes.filter((prefix) => !TESTS[kind].some(({ name }) => name.startsWith(prefix)))).toEqual([]);
});

test('every scenario is in the folder of its suite', () => {
  const scenarios = vitestFiles.map(({ name }) => name).filter((name) => name.startsWith('test/scenarios/'));
  expect(scenarios.map((name) => name.split('/')[2])).toEqual(
    scenarios.map((name) => suiteOf('vitest', name)?.name),
  );
});

test('every test that runs the bundled agent is named NAME.agent.test.ts', () => {
  const files = [...filesOf('unit'), ...filesOf('isolated')];
  expect(files.filter((file) => /fixtures\/host\.js|inject\('kemari'\)/.test(read(file)))).toEqual([]);
});

test('only a unit test file with mocks gets its own process', () => {
  expect(filesOf('isolated')).toContain('test/runner/schedule.test.ts');
  expect(filesOf('unit')).toContain('test/runner/status.test.ts');
});

// A change of a Markdown file outdates only the results of suites that ship the manual.
test('no other long suite names a Markdown file, nor does a helper', () => {
  const sources = ['test', 'native/src', 'native/tests'].flatMap((folder) =>
    readdirSync(join(PROJECT, folder), { recursive: true, encoding: 'utf8' })
      .filter((file) => /\.(?:ts|mjs|rs)$/.test(file))
      .map((file) => `${folder}/${file}`),
  );
  const mayRead = (file: string) => {
    const suite = file.endsWith('.test.ts') ? suiteOf('vitest', file) : undefined;
    // No suite runs test/manual, which writes the manual's samples.
    return file.startsWith('test/manual/') || suite === DEFAULT_SUITE || suite?.ships_manual === true;
  };
  const users = sources.filter((file) => /^(?! *(?:\/\/|\/?\*)).*\.md['"`]/m.test(read(file)));
  expect(users).toContain('test/docs.test.ts');
  expect(users.filter((file) => !mayRead(file) && file !== 'test/runner/inputs.ts')).toEqual([]);
});

// The digest of a suite follows only imports of the form `crate::MODULE`.
test('no QEMU test imports another module in a group or through super', () => {
  const hidden = paths.filter((path) => {
    const text = read(`native/tests/qemu/${path}.rs`);
    const depth = path.replace(/\/mod$/, '').split('/').length;
    return text.includes('crate::{') || text.includes(`use ${'super::'.repeat(depth)}`);
  });
  expect(hidden).toEqual([]);
});

test('the gate and the recorded durations name only suites that exist', () => {
  const names = SUITES.map(({ name }) => name);
  expect(names).toEqual(expect.arrayContaining([...GATE, ...Object.keys(readDurations())]));
});

test('every QEMU test file is compiled', () => {
  const main = read('native/tests/qemu/main.rs');
  expect(modules.filter((module) => !main.includes(`\nmod ${module};`))).toEqual([]);
});

// The check `models` is the part of `all-models` that `test:fast` runs.
test('every check runs in exactly one suite', () => {
  const checks = SUITES.flatMap((suite) => suite.checks ?? []);
  expect(checks.sort()).toEqual([
    'all-models',
    'all-seeds',
    'benches',
    'cargo',
    'cargo-build',
    'fuzz-lint',
    'fuzz-seeds',
    'lint',
    'preload',
    'simulator',
    'simulator-faults',
  ]);
});

test.for(SUITES)('suite $name has a unique name, a stage and buildable images', (suite) => {
  expect(SUITES.filter(({ name }) => name === suite.name)).toHaveLength(1);
  const names = stagesOf(suite).map(({ name }) => name);
  expect(names).not.toEqual([]);
  expect(names).toEqual([...new Set(names)]);
  const guests = suiteNeeds([suite]).targets.filter((target) => target.startsWith('guest'));
  const folders = guests.map((guest) => (guest === 'guest' ? 'small' : guest.replace('guest-', '')));
  expect(folders.filter((folder) => !existsSync(join(PROJECT, 'test/guests', folder, 'build.sh')))).toEqual(
    [],
  );
});

// A missing entry would otherwise show only on a freshly installed host.
test.for([
  ['guest-pc', /\bpc_(?:spec|image)\b/],
  ['guest-tpm', /\btpm_(?:spec|image)\b|guest-tpm/],
  ['guest-debian', /\bdebian_(?:spec|image)\b/],
  ['guest-disk', /\bcreateWithDatabases\b/],
  ['debian-13', /'trixie'/],
  ['debian-sid', /'sid'/],
  ['ovmf', /\/usr\/share\/OVMF/],
  ['corosync-qnetd', /\bqdevice: true\b/],
  ['nbdkit', /\bnbdkit\b/],
  ['crmsh', /'crm'|\bSHELLS\b/],
] as const)('the suites that use %s provide it', ([need, pattern]) => {
  const users = KINDS.flatMap((kind) =>
    TESTS[kind]
      .filter(({ name, source }) => (kind === 'qemu' || name.includes('/scenarios/')) && pattern.test(source))
      .map(({ name }) => ({ name, suite: suiteOf(kind, name) })),
  );
  expect(users).not.toEqual([]);
  for (const { name, suite } of users) expect([suite?.packages, suite?.images].flat(), name).toContain(need);
});

test('npm test builds only the small guest, and an engine suite needs no release build or cluster', () => {
  expect(suiteNeeds([DEFAULT_SUITE]).targets).toEqual(['guest', 'build']);
  const engine = suiteNeeds(longSuites(['engine']));
  expect(engine.targets).toEqual(['guest', 'guest-stress']);
  expect(engine.packages).not.toContain('pacemaker');
});

test('test:long without arguments selects every long suite', () => {
  expect(longSuites([])).toEqual(LONG_SUITES);
});

test('a KVM suite uses the host VM if this machine lacks KVM or the kernel that it names', () => {
  const suite = { ...DEFAULT_SUITE, kvm: {} };
  expect(hostVmKernel(DEFAULT_SUITE, false)).toBeUndefined();
  expect(hostVmKernel(suite, true)).toBeUndefined();
  expect(hostVmKernel(suite, false)).toBe('debian-13');
  const old = { ...suite, kvm: { kernel: 'debian-12' } } as const;
  expect(hostVmKernel(old, true)).toBe('debian-12');
  expect(suiteNeeds([old]).targets).toContain('host-vm');
});

test('every test that boots Linux under KVM runs in a KVM suite', () => {
  const tests = qemuTests.filter(({ source }) => source.includes('in_kvm_guest_lab'));
  expect(tests).not.toEqual([]);
  const missed = tests.filter(
    ({ name }) => !SUITES.some((suite) => suite.kvm && runsTest(suite, 'qemu', name)),
  );
  expect(missed.map(({ name }) => name)).toEqual([]);
});

test('a test that selects kvm-log itself runs once on each kernel', () => {
  const suitesOf = (name: string) =>
    SUITES.filter((suite) => suite.kvm && runsTest(suite, 'qemu', name)).map((suite) => suite.name);
  expect(suitesOf('kvm::dirty_log::a')).toEqual(['kvm', 'linux-6.1']);
  expect(suitesOf('kvm::clocks::a')).toEqual(['kvm']);
  expect(suitesOf('kvm_swap::a')).toEqual(['kvm-swap', 'linux-6.1']);
});

test.for(KINDS)('--all leaves out only core, and runs each of its %s tests on this machine', (kind) => {
  const all = selectSuites(['--all', '--release']);
  expect(SUITES.filter((suite) => !all.includes(suite))).toEqual([CORE_SUITE]);
  const native = all.filter(({ kvm, xen }) => kvm === undefined && xen !== true);
  const core = TESTS[kind].map(({ name }) => name).filter((name) => runsTest(CORE_SUITE, kind, name));
  expect(core.filter((name) => !native.some((suite) => runsTest(suite, kind, name)))).toEqual([]);
});

test('the release gate fits into one sitting, by the recorded durations', () => {
  const works = selectSuites(['--release']).map((suite) => ({ suite, stages: stagesOf(suite) }));
  const { minutes, unmeasured } = wallTimeOf(works, readDurations());
  expect(unmeasured).toBe(0);
  expect(minutes).toBeLessThanOrEqual(GATE_MINUTES_MAX);
});

test.for(KINDS)('the release gate runs no %s test twice on this machine', (kind) => {
  const native = selectSuites(['--release']).filter(({ kvm }) => kvm === undefined);
  const names = TESTS[kind].map(({ name }) => name);
  expect(names.filter((name) => native.filter((suite) => runsTest(suite, kind, name)).length > 1)).toEqual(
    [],
  );
});

test('the test guide gives existing suites for each folder of the product', () => {
  const section = /^## Which suites a change needs\n[^]*?^## /m.exec(read('test/README.md'))?.[0] ?? '';
  const rows = [...section.matchAll(/^\| (`.*) \| (.*) \|$/gm)];
  const column = (index: number) => rows.flatMap((row) => row[index]?.match(/(?<=`)[\w./-]+(?=`)/g) ?? []);
  const folders = ['src', 'native/src'].flatMap((parent) =>
    readdirSync(join(PROJECT, parent), { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map(({ name }) => `${parent}/${name}`),
  );
  expect(column(1)).toEqual(expect.arrayContaining(folders));
  expect(column(1).filter((path) => !existsSync(join(PROJECT, path)))).toEqual([]);
  expect(SUITES.map(({ name }) => name)).toEqual(expect.arrayContaining(column(2)));
});

test('--all prepares the fuzzers and the chaos runs', () => {
  const { targets, packages } = suiteNeeds(longSuites(['fuzz', 'chaos-witness']));
  expect(targets).toEqual(['guest', 'fuzz', 'build', 'guest-disk']);
  expect(packages).toEqual(expect.arrayContaining(['g++', 'corosync-qnetd']));
});

test('a chaos run leaves a core to another stage, and the fuzzers do not', () => {
  const stages = longSuites(['fuzz', 'chaos-witness']).flatMap(stagesOf);
  expect(stages.map(({ is_one_core }) => is_one_core)).toEqual([false, true]);
});

test.for(ONE_CORE_FILES)('%s runs one host VM at a time', (file) => {
  expect(read(file)).toMatch(/host-vm\/(?:run\.sh|cargo-test\.sh|program\.js)/);
  expect(read(file)).not.toMatch(/concurrent|Promise\.all/);
});
