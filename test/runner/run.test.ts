// Runs run.sh in a small checkout. The host's facts, the container engines and all installers are mocks.
import { appendFile, cp, mkdir, mkdtemp, readFile, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { testWith } from '../fixtures/prerequisites.js';
import { PROJECT } from '../lab/project.js';
import { scriptNeeds, suiteNeeds } from './needs.js';
import { DEFAULT_SUITE } from './suites.js';

const IS_ROOT = process.getuid?.() === 0;
const NOBODY = 65_534;
const SCRIPTS = ['run', 'container', 'sudo', 'progress', 'requirements'].map(
  (name) => `test/runner/${name}.sh`,
);
const FACTS = `
is_supported_debian() { [ -z "\${OTHER:-}" ]; }
container_engine() { command -v "\${ENGINE:-none}"; }
require_kernel() { [ -z "\${KERNEL:-}" ] || { echo "$KERNEL"; return 1; }; }
require_disk() { :; }
user_home() { echo "$PWD/home"; }
`;
const MOCKS = {
  'bin/uname': 'echo "${PLATFORM:-Linux x86_64}"',
  'bin/sudo': 'echo "sudo $*"',
  'bin/docker': '[ "$1" != "${FAILS:-}" ] || { echo no daemon >&2; exit 3; }; echo "docker $*"',
  'bin/node': `case $* in
    --version) echo "\${NODE:-v20.19.0}" ;;
    *needs*) printf '1\\ngcc\\nbuild\\nnull\\n' ;;
    *) echo "node $*"; eval "\${HOOK:-}" ;; esac`,
  'home/.cargo/bin/cargo': '',
  'home/.cargo/bin/rustup': '',
  'home/.rustup/settings.toml': '',
  'native/rust-toolchain.toml': '',
  'test/runner/build.sh': 'echo "$(id -u) ${RUSTUP_HOME:-}"',
  'test/runner/packages.sh': 'exit "${APT:-0}"',
};

interface Outcome {
  readonly folder: string;
  readonly exit_code: number | undefined;
  readonly text: string;
  /** Whether a step has run. Each step has a log in `cache`. */
  readonly has_installed: boolean;
}

async function run(who: 'user' | 'sudo', line: string, variables: NodeJS.ProcessEnv = {}): Promise<Outcome> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-run-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  for (const [file, text] of Object.entries(MOCKS)) {
    await mkdir(dirname(join(folder, file)), { recursive: true });
    await writeFile(join(folder, file), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  }
  for (const file of SCRIPTS) await cp(join(PROJECT, file), join(folder, file));
  // The scripts source this file last.
  await appendFile(join(folder, 'test/runner/sudo.sh'), FACTS);
  if (IS_ROOT) await execa('chown', ['-R', String(NOBODY), folder]);
  const identity =
    who === 'user' ? { HOME: `${folder}/home` } : { SUDO_UID: `${NOBODY}`, SUDO_GID: `${NOBODY}` };
  const { exitCode, all } = await execa('bash', ['test/runner/run.sh', ...line.split(' ')], {
    ...(IS_ROOT && who === 'user' ? { uid: NOBODY } : {}),
    cwd: folder,
    env: { PATH: `${folder}/bin:/usr/bin:/bin`, ...identity, ...variables },
    extendEnv: false,
    stdin: 'ignore',
    reject: false,
    all: true,
  });
  return { folder, exit_code: exitCode, text: all, has_installed: (await readdir(folder)).includes('cache') };
}

const rootTest = testWith('root');

test.for([
  ['demo --help', { PLATFORM: 'Darwin arm64' }, 0, /^usage: npm run demo/],
  ['test --help', { OTHER: '1' }, 0, /^usage: npm test/],
  ['demo --jsno', {}, 2, /^unknown argument --jsno; usage/],
  ['demo', { PLATFORM: 'Darwin arm64' }, 1, /^Kemari needs Linux on x86-64.*Darwin arm64.*$/],
  ['demo', { OTHER: '1' }, 1, /^Neither Podman nor Docker.*$/],
  ['demo', { NODE: 'v18.0.0' }, 1, /^Node\.js 20\.19.*$/],
  ['demo --json', { KEMARI_A: '1' }, 0, /^sudo \S*KEMARI_A,\S* env PATH=\S+ bash \S+run\.sh demo --json$/m],
  ['demo', { OTHER: '1', ENGINE: 'docker', NODE: 'v18.0.0' }, 0, /^sudo .*container\.sh .*run\.sh demo$/m],
  ['test --container', { ENGINE: 'docker' }, 0, /^sudo .*container\.sh .*run\.sh test$/m],
] as const)('"%s" with %j installs nothing as a normal user', async ([line, variables, exit_code, text]) => {
  const outcome = await run('user', line, variables);
  expect(outcome.text).toMatch(text);
  expect(outcome).toMatchObject({ exit_code, has_installed: false });
});

test.for(['test-long --list', 'chaos --help'])('"%s" needs no root and no Debian', async (line) => {
  const { exit_code, text } = await run('user', line, { OTHER: '1' });
  expect([exit_code, text]).toEqual([0, expect.stringMatching(/^node .*bundled/m)]);
});

rootTest.for([
  [{ KERNEL: 'no namespaces' }, /no namespaces/],
  [{ OTHER: '1', ENGINE: 'docker', KERNEL: 'old kernel' }, /old kernel/],
  [{ OTHER: '1', ENGINE: 'docker', FAILS: 'info' }, /docker info" failed as root \(no daemon\)/],
] as const)('root is refused with %j before any installation', async ([variables, text]) => {
  const outcome = await run('sudo', 'demo', variables);
  expect(outcome.text).toMatch(text);
  expect(outcome).toMatchObject({ exit_code: 1, has_installed: false });
});

rootTest('a step that fails without output is reported', async () => {
  const { exit_code, text } = await run('sudo', 'demo', { APT: '100' });
  expect([exit_code, text]).toEqual([100, expect.stringContaining('packages: FAILED with exit code 100')]);
});

rootTest.for([
  ['failed', 'exit 3', 3],
  ['interrupted', 'sleep 0.2; kill -INT $PPID; exec sleep 60', 143],
] as const)('under sudo, the user builds, and owns the files of the %s run', async ([, end, code]) => {
  const HOOK = `mkdir -p native/target/debug "$CARGO_HOME/registry" cache/debian-trixie; ${end}`;
  const { folder, exit_code } = await run('sudo', 'test', { HOOK });
  expect(exit_code).toBe(code);
  expect(await readFile(join(folder, 'cache/logs/build.log'), 'utf8')).toBe(
    `${NOBODY} ${folder}/home/.rustup\n`,
  );
  expect((await execa('find', ['-uid', '0'], { cwd: folder })).stdout).toBe('./cache/debian-trixie');
});

rootTest("the container gets the script's arguments, and returns its exit code", async () => {
  const { text } = await run('sudo', 'demo --container --json', { ENGINE: 'docker' });
  expect(text).toMatch(/^docker run --rm --privileged .* bash test\/runner\/run\.sh demo --json$/m);
  expect(await run('sudo', 'demo --container', { ENGINE: 'docker', FAILS: 'run' })).toMatchObject({
    exit_code: 3,
  });
});

test('the container image has the packages of the demo and npm test', async () => {
  const words = (await readFile(join(PROJECT, 'test/runner/Containerfile'), 'utf8')).split(/\s+/);
  const needed = [...suiteNeeds([DEFAULT_SUITE]).packages, ...(scriptNeeds('demo', [])?.packages ?? [])];
  expect(needed.filter((name) => !words.includes(name))).toEqual([]);
});
