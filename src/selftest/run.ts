// Prepares two nodes in a temporary directory, and runs a test of `kemari-engine` on them.
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { execa } from 'execa';
import { AgentError, messageOf } from '../common/error.js';
import { enginePath, libraryDir, pathsOf, type Environment } from '../common/paths.js';
import { storesOf, withStores } from '../config/device-store.js';
import { translate } from '../config/engine-spec.js';
import { makeSyncKey } from '../config/sync-key.js';
import type { Vm } from '../domain/vm.js';
import { readParameters, type ParameterValues } from '../pacemaker/parameters.js';
import type { Fault } from './checks.js';
import { SMALLEST, testMachine, type Size } from './machine.js';
import { parseResults, type Results } from './report.js';

export interface Job {
  readonly domain: Vm;
  readonly tracker: ParameterValues['tracker'];
  readonly fault: Fault | undefined;
}

/** A subcommand of the engine that takes the two specifications. */
interface Tool {
  readonly words: readonly string[];
  readonly size: Size;
  /** Receives each line of the output. An error ends the tool. */
  readonly onLine?: (line: string) => Promise<void>;
}

/** The loopback addresses belong to the test's own network namespace. */
const NODES = [
  { node: 'n1', address: '127.0.0.1', port: 7900 },
  { node: 'n2', address: '127.0.0.2', port: 7900 },
] as const;

/** Returns the paths of the two specifications. All parameters have their defaults, except for the ack timeout. */
async function prepare(
  { domain, tracker }: Job,
  size: Size,
  folder: string,
  libraries: string,
): Promise<string[]> {
  const { vm, blanks } = testMachine(domain, folder, size);
  for (const [path, bytes] of blanks) await writeFile(path, Buffer.alloc(bytes));
  const key = join(folder, 'sync.key');
  await makeSyncKey(key, false);
  // The test suspends the secondary, and must not depend on the speed of the host.
  const defaults = readParameters({ OCF_RESKEY_disk_mode: 'shared', OCF_RESKEY_ack_timeout: '60s' });
  const values = { ...defaults, key, tracker };
  const stores = storesOf(vm).map((store) => ({ ...store, mode: 'shared' as const }));
  const specs = NODES.map(async ({ node, ...listen }) => {
    const home = join(folder, node);
    const paths = pathsOf(vm.name, { KEMARI_RUN_DIR: home, KEMARI_STATE_DIR: home, KEMARI_LOG_DIR: home });
    const interfaces = vm.interfaces.map((nic, number) => ({ ...nic, tap: `${node}-${number}` }));
    const ends = { listen, peers: NODES.filter((peer) => peer.node !== node) };
    const spec = translate(
      { vm: { ...vm, interfaces }, values, node, ends, supervisor: [] },
      paths,
      libraries,
    );
    await mkdir(paths.run_dir, { recursive: true });
    await writeFile(paths.spec, JSON.stringify({ ...withStores(spec, stores, home), supervisor: null }));
    return paths.spec;
  });
  return await Promise.all(specs);
}

/** Runs all checks. @throws AgentError if the test cannot run or is cancelled */
export async function runSelftest(job: Job, env: Environment, signal: AbortSignal): Promise<Results> {
  const inject = job.fault === undefined ? [] : ['--inject', job.fault];
  const words = ['selftest', '--vm-mib', String(job.domain.memory_mib), ...inject];
  return parseResults(await runEngine(job, { words, size: SMALLEST }, env, signal));
}

/**
 * Returns the last line of the tool's output. Leaves no file and no process behind.
 * @throws AgentError if the tool fails or is cancelled
 */
export async function runEngine(
  job: Job,
  tool: Tool,
  env: Environment,
  signal: AbortSignal,
): Promise<string> {
  // /tmp is often a tmpfs, which has no O_DIRECT before Linux 6.6.
  const parent = resolve(env['TMPDIR'] || '/var/tmp');
  const folder = await mkdtemp(join(parent, 'kemari-selftest-')).catch((error: unknown) => {
    const message = `failed to create a directory in ${parent} (${messageOf(error)}): set TMPDIR to another one`;
    throw new AgentError('missing-requirement', message, { cause: error });
  });
  try {
    const specs = await prepare(job, tool.size, folder, libraryDir(env));
    const child = execa(enginePath(env), [...tool.words, ...specs], {
      reject: false,
      stdin: 'ignore',
      cancelSignal: signal,
      killSignal: 'SIGKILL',
      // The process ends with this one. execa's own cleanup would install signal handlers.
      cleanup: false,
    });
    let last = '';
    for await (const line of child) {
      last = line;
      await tool.onLine?.(line).catch((error: unknown) => {
        // Leaving the loop waits for the end of the child.
        child.kill('SIGKILL');
        throw error;
      });
    }
    const result = await child;
    if (signal.aborted || result.signal === 'SIGINT') throw new AgentError('refused', 'cancelled');
    if (result.failed) throw new AgentError('engine-failed', result.stderr || String(result.shortMessage));
    return last;
  } finally {
    await rm(folder, { recursive: true, force: true, maxRetries: 3 });
  }
}
