// The engine of a trial VM. It has no peer and no supervisor, and Pacemaker does not know it.
//
// It runs in a network namespace of its own, whose only devices are the loopback device and the guest's TAP devices. The
// kernel kills it when this process ends.
import { EventEmitter, once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import type { Duplex } from 'node:stream';
import { execa } from 'execa';
import { AgentError, quote } from '../common/error.js';
import { limits } from '../common/limits.js';
import { enginePath, libraryDir, type Environment, type ResourcePaths } from '../common/paths.js';
import { isAlive, killAndWait } from '../common/process-identity.js';
import { withStores, type DeviceStore } from '../config/device-store.js';
import { translate } from '../config/engine-spec.js';
import type { Vm } from '../domain/vm.js';
import { awaitReady, startEngine, type EngineChild } from '../engine/child.js';
import type { EngineClient } from '../engine/client.js';
import { readParameters, type ParameterValues } from '../pacemaker/parameters.js';
import { childrenOf } from '../state/process-record.js';

/** Each tool executes the next one. Under memory pressure, the kernel kills the trial VM first. */
const LAUNCHER = [
  ...['setpriv', '--pdeathsig', 'KILL', '--'],
  ...['choom', '--adjust', '1000', '--'],
  ...['unshare', '--net', '--'],
];
const LOOPBACK_UP = ['ip', 'link', 'set', 'lo', 'up'];
const GENERATION = 1;

/** The parameters of a trial VM. Its link needs no key, because nothing can reach it. */
export function trialParameters(): ParameterValues {
  return readParameters({ OCF_RESKEY_disk_mode: 'shared', OCF_RESKEY_transport: 'plain' });
}

/** @throws AgentError missing-requirement */
async function runTool(words: readonly string[]): Promise<void> {
  const [program = '', ...args] = words;
  const { failed, stderr, shortMessage } = await execa(program, args, {
    reject: false,
    timeout: limits.action_ms,
  });
  if (!failed) return;
  const why = quote(stderr || (shortMessage ?? ''));
  const message = `failed to isolate the trial VM (${why}): install util-linux and iproute2, and check that root can create network namespaces`;
  throw new AgentError('missing-requirement', message);
}

/** Checks that this host can isolate an engine. @throws AgentError missing-requirement */
export function checkIsolation(): Promise<void> {
  return runTool([...LAUNCHER, ...LOOPBACK_UP]);
}

export interface BootedGuest {
  readonly qemu_pid: number | null;
  /** Resolves when the guest powers off, and rejects when the engine exits. */
  readonly ended: Promise<unknown>;
}

export class TrialEngine {
  readonly #child: EngineChild;
  readonly #paths: ResourcePaths;
  /** The engine is a detached child. Without this timer, Node.js would exit before it has learned of the engine's end. */
  readonly #keepAlive = setInterval(() => undefined, limits.action_ms);
  #client: EngineClient | undefined;

  private constructor(child: EngineChild, paths: ResourcePaths) {
    this.#child = child;
    this.#paths = paths;
  }

  /** The caller must kill the result. @throws AgentError missing-requirement */
  static async start(
    vm: Vm,
    stores: readonly DeviceStore[],
    paths: ResourcePaths,
    env: Environment,
  ): Promise<TrialEngine> {
    const ends = { listen: { address: '127.0.0.1', port: 7900 }, peers: [] };
    const description = { vm, values: trialParameters(), node: 'trial', ends, supervisor: [] };
    const spec = withStores(translate(description, paths, libraryDir(env)), stores, paths.state_dir);
    await writeFile(paths.spec, JSON.stringify({ ...spec, supervisor: null }), { mode: 0o600 });
    const generations = { first: GENERATION, last: GENERATION, outdated_through: 0 };
    return new TrialEngine(await startEngine(enginePath(env), generations, paths, 'info', LAUNCHER), paths);
  }

  /** The file by which nsenter(1) joins the network namespace. */
  get namespace(): string {
    return `/proc/${this.#child.identity.pid}/ns/net`;
  }

  /** @throws AgentError */
  async boot(): Promise<BootedGuest> {
    const client = await awaitReady(this.#child, this.#paths.engine_socket, limits.engine_start_ms);
    this.#client = client;
    await runTool(['nsenter', ...this.#enter(LOOPBACK_UP)]);
    const events = new EventEmitter();
    const poweredOff = once(events, 'guest-ended');
    // The engine's exit explains a closed connection.
    await client.subscribe(
      ({ event }) => events.emit(event),
      () => undefined,
    );
    await client.promote('cold', GENERATION, limits.engine_start_ms);
    const { qemu_pid } = await client.status();
    const failure = this.#child.ended.then((cause) => {
      throw new AgentError('engine-failed', `the trial VM has failed: ${cause.message}`, { cause });
    });
    return { qemu_pid, ended: Promise.race([poweredOff, failure]) };
  }

  /** Runs a command in the network namespace, with `stream` as its input and output. Closes `stream` at the end. */
  async relay(command: readonly string[], stream: Duplex): Promise<void> {
    const child = execa('nsenter', this.#enter(command), { reject: false, buffer: false, stderr: 'ignore' });
    // Either side may disconnect at any time. That ends only this relay.
    stream.on('error', () => child.kill());
    child.stdin.on('error', () => child.kill());
    stream.pipe(child.stdin);
    child.stdout.pipe(stream);
    await child;
    stream.destroy();
  }

  /** Ends the engine, QEMU and swtpm at once. The guest's data is discarded anyway. */
  async kill(): Promise<void> {
    const { identity } = this.#child;
    clearInterval(this.#keepAlive);
    this.#client?.close();
    const children = isAlive(identity) ? await childrenOf(identity.pid) : [];
    await killAndWait([identity, ...children], limits.kill_ms, limits.exit_ms);
  }

  #enter(command: readonly string[]): string[] {
    return [`--net=${this.namespace}`, '--', ...command];
  }
}
