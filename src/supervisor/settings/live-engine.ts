import { statfs } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import { AgentError } from '../../common/error.js';
import type { LogLevel } from '../../common/log-level.js';
import type { Tuning } from '../../common/tuning.js';
import type { EngineSpec } from '../../config/engine-spec.js';
import { EngineRefusal, withEngine, type EngineClient } from '../../engine/client.js';
import { readSpec, saveLaunch, saveSpec, type Launch } from '../../state/launch.js';
import type { SupervisorParts } from '../cluster/parts.js';

export type LiveEngineParts = Pick<SupervisorParts, 'paths' | 'launch' | 'log'>;
export type LinkSpec = Pick<EngineSpec, 'listen' | 'peers' | 'transport' | 'rdma'>;

/**
 * Changes the settings of the running engine, and keeps engine.json and launch.json equal to them. A method sends
 * nothing if its settings are unchanged. The caller serializes the calls.
 */
export class LiveEngine {
  readonly #parts: LiveEngineParts;

  constructor(parts: LiveEngineParts) {
    this.#parts = parts;
  }

  spec(): Promise<EngineSpec> {
    return readSpec(this.#parts.paths);
  }

  async setTuning(tuning: Tuning): Promise<void> {
    // The engine keeps each setting that a command omits.
    const restored = (await this.spec()).tuning.references === false && { references: true };
    await this.#change({ tuning }, (engine) => engine.configure({ ...restored, ...tuning }));
  }

  setLimits(limits: EngineSpec['limits']): Promise<void> {
    return this.#change({ limits }, (engine) => engine.setLimits(limits));
  }

  /** @param key_replaced the key file has new contents */
  async setLink(change: Partial<LinkSpec>, key_replaced = false): Promise<void> {
    const { listen, peers, transport, rdma } = { ...(await this.spec()), ...change };
    const link = { listen, peers, transport, ...(rdma && { rdma }), key_replaced };
    await this.#change(change, (engine) => engine.setLink(link), key_replaced);
  }

  async setLogLevel(log_level: LogLevel): Promise<void> {
    const { paths, launch, log } = this.#parts;
    if (log_level === launch.log_level) return;
    await withEngine(paths.engine_socket, (engine) => engine.logLevel(log_level));
    await this.setLaunch({ log_level });
    log.level = log_level;
  }

  /** Updates the object that all parts of the supervisor read. */
  async setLaunch(change: Partial<Launch>): Promise<void> {
    const { paths, launch, log } = this.#parts;
    if (isDeepStrictEqual({ ...launch, ...change }, launch)) return;
    await saveLaunch(paths, { ...launch, ...change });
    Object.assign(launch, change);
    log.info(change, 'reloaded');
  }

  /** Raises the limit of a failover journal in use. The engine has reserved twice the former limit. */
  async growJournal(from_bytes: number, limit_bytes: number): Promise<void> {
    const { paths, launch, log } = this.#parts;
    if (limit_bytes <= from_bytes) return;
    const needed_bytes = 2 * (limit_bytes - from_bytes);
    const { bfree, bsize } = await statfs(paths.state_dir);
    if (bfree * bsize < needed_bytes)
      throw new AgentError(
        'refused',
        `the failover journal needs ${Math.ceil(needed_bytes / 2 ** 20)} MiB more in ${paths.state_dir}: free space on ${launch.node}`,
      );
    await this.#send((engine) => engine.setJournalLimit(limit_bytes));
    log.info({ journal_limit_bytes: limit_bytes }, 'reloaded');
  }

  async #send(send: (engine: EngineClient) => Promise<void>): Promise<void> {
    const { paths, launch } = this.#parts;
    await withEngine(paths.engine_socket, send).catch((error: unknown) => {
      const isUnknown = error instanceof EngineRefusal && /unknown (variant `set-|field)/.test(error.message);
      const remedy = `once the guest is protected, put ${launch.node} in standby and back`;
      throw isUnknown ? new AgentError('refused', `${launch.node} runs an older release: ${remedy}`) : error;
    });
  }

  async #change(
    change: Partial<EngineSpec>,
    send: (engine: EngineClient) => Promise<void>,
    isForced = false,
  ): Promise<void> {
    const { paths, log } = this.#parts;
    const spec = await this.spec();
    if (!isForced && isDeepStrictEqual({ ...spec, ...change }, spec)) return;
    await this.#send(send);
    await saveSpec(paths, { ...spec, ...change });
    log.info(change, 'reloaded');
  }
}
