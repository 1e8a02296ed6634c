// Runs the README's first commands as a new user. The tests of one machine build on each other.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { PROJECT } from '../../lab/project.js';

const SCRIPT = join(PROJECT, 'test/scenarios/first-run/machine.sh');
/** A command may install all packages and compile the engine. */
const COMMAND_TIMEOUT_MS = 60 * 60_000;
const LIMITS = { timeout: COMMAND_TIMEOUT_MS + 60_000 };
const SURVIVED = /yes +one TCP connection survived/;
const NO_CAPABILITIES = 'sudo env "PATH=$PATH" setpriv --bounding-set -sys_admin,-sys_ptrace,-net_admin';

interface Machine {
  readonly root: string;
  /** Runs a shell command as the user, checks its exit code and returns its output. */
  readonly run: (command: string, exit_code?: number) => Promise<string>;
}

/** A failed test keeps the machine, with its logs, until the next run. */
function useMachine(name: string, release: string): Machine {
  const root = join(PROJECT, 'cache/debian-minimal', `machine-${name}`);
  const remove = () => execa('rm', ['-rf', '--one-file-system', root]);
  let has_failed = false;
  beforeAll(async () => {
    await remove();
    await execa('bash', [SCRIPT, root, 'create', release]);
  });
  afterEach(({ task }) => {
    has_failed ||= task.result?.state === 'fail';
  });
  afterAll(async () => {
    if (has_failed) console.error(`The machine's files are in ${root}.`);
    else await remove();
  });
  return {
    root,
    async run(command, exit_code = 0) {
      const limit = ['--signal=KILL', String(COMMAND_TIMEOUT_MS / 1000)];
      const options = { all: true, reject: false, stdin: 'ignore' } as const;
      const { exitCode, all } = await execa(
        'timeout',
        [...limit, 'bash', SCRIPT, root, 'run', command],
        options,
      );
      expect(exitCode, all).toBe(exit_code);
      return all;
    },
  };
}

describe.for(['12', '13'])('Debian %s', (release) => {
  const { run } = useMachine(release, release);

  test('--help and a refusal install nothing', async () => {
    expect(await run('npm run demo -- --help')).toContain('usage: npm run demo');
    const refusal = await run(`${NO_CAPABILITIES} npm run demo`, 1);
    expect(refusal).toContain('--privileged');
    expect(refusal).not.toContain('boot Linux');
    expect(await run('ls . /usr/bin')).not.toMatch(/^(?:node_modules|cache|gcc)$/m);
  });

  test("the README's tests without root pass", LIMITS, async () => {
    const command = 'npm ci && npx vitest run --project unit test/fencing test/witness test/domain';
    expect(await run(`NO_COLOR=1 setpriv --no-new-privs sh -c '${command}'`)).toMatch(/Tests +\d+ passed/);
  });

  test("the demo calls sudo, and uses the user's Node.js and Rust", LIMITS, async () => {
    expect(await run('npm run demo')).toMatch(SURVIVED);
  });

  if (release === '13') {
    test('the demo runs under sudo with a Node.js in secure_path', LIMITS, async () => {
      await run('sudo ln -s ~/.nvm/bin/* /usr/local/bin && rm -r node_modules');
      expect(await run('sudo npm run demo')).toMatch(SURVIVED);
    });
  }

  test('the user owns every file afterwards, and can build', LIMITS, async () => {
    expect(await run('find ~ ! -user user')).toBe('');
    expect(await run('npm run build')).toContain('built dist/kemari');
  });
});

describe('another distribution', () => {
  const { root, run } = useMachine('other', '12');
  const inContainer = (command: string) => `bash test/runner/container.sh sh -c '${command}'`;

  beforeAll(async () => {
    await writeFile(join(root, 'usr/lib/os-release'), 'ID=ubuntu\nID_LIKE=debian\nVERSION_ID="24.04"\n');
    await run('rm -r ~/.cargo ~/.rustup');
  });

  test('without a container engine, the demo is refused', async () => {
    expect(await run('npm run demo', 1)).toContain('Neither Podman nor Docker is installed');
    expect(await run('ls')).not.toMatch(/^(?:node_modules|cache)$/m);
  });

  describe('with Podman', () => {
    beforeAll(async () => {
      await execa('bash', [SCRIPT, root, 'add-podman']);
    }, COMMAND_TIMEOUT_MS);

    test('the demo announces the container, and installs no package on the host', LIMITS, async () => {
      const packages = await run('dpkg-query -W');
      const output = await run('npm run --silent demo');
      expect(output).toMatch(/^This command runs in a privileged Debian 12 container/);
      expect(output).toMatch(SURVIVED);
      expect(await run('dpkg-query -W')).toBe(packages);
    });

    test('the next command reuses the packages and the build', LIMITS, async () => {
      expect(await run('npm run --silent demo')).toMatch(SURVIVED);
      expect(await run('cat cache/logs/{container,packages,build}.log')).not.toMatch(/missing:|Compiling/);
    });

    test('the container has /dev/kvm', async (context) => {
      context.skip((await run('find /dev -maxdepth 1 -name kvm')) === '', 'this machine has no /dev/kvm');
      expect(await run(inContainer('stat -c %F /dev/kvm'))).toContain('character special file');
    });

    test('a failed command keeps its exit code and its logs, and the user owns every file', async () => {
      const fail = 'install -d -m 700 -o hacluster /tmp/kemari-lab-a/logs; exit 3';
      const kept = /is kept in (\S+)\.$/.exec(await run(inContainer(fail), 3))?.[1] ?? '';
      expect(await run(`ls ${kept}/kemari-lab-a`)).toBe('logs');
      expect(await run('find ~ ! -user user')).toBe('');
    });
  });
});
