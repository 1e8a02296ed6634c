import { existsSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { bounded } from '../../common/bounded.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { journalObstacle, sharedDiskWait } from '../../config/journal-obstacle.js';
import { EngineRefusal } from '../../engine/client.js';
import type { EngineStatus, JournalSettings } from '../../engine/messages.js';
import { readSpec } from '../../state/launch.js';
import type { SupervisorParts } from '../cluster/parts.js';

/** Decides whether a promotion can use a failover journal. */
export class JournalKeeper {
  readonly #parts: SupervisorParts;
  #limit_bytes = 0;
  /** Null if the disks permit a journal. Undefined until they have been inspected. */
  #obstacle: string | null | undefined;
  /** The engine could not create a journal after it had lost this connection. */
  #failedAfter: number | undefined;

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
  }

  /** Applies the parameter. Never throws. */
  async configure(failover_journal_mib: number): Promise<void> {
    const { launch, log } = this.#parts;
    this.#limit_bytes = failover_journal_mib * 2 ** 20;
    if (this.#limit_bytes === 0 || launch.shared_disks.length === 0) return;
    try {
      this.#obstacle = await bounded('inspecting the disks', this.#findObstacle(), limits.host_probe_ms);
    } catch (error) {
      log.warn(`failed to check the disks for a failover journal: ${messageOf(error)}`);
    }
  }

  async #findObstacle(): Promise<string | null> {
    const { launch, paths } = this.#parts;
    const { disks } = (await readSpec(paths)).machine;
    const obstacle = await journalObstacle(
      disks.filter(({ read_only, marks }) => !read_only && marks === null),
    );
    if (obstacle !== undefined) return obstacle;
    // The engine reserves room for the writes during the merge too.
    const [{ bfree, bsize }, needed_bytes] = [await statfs(paths.state_dir), 2 * this.#limit_bytes];
    if (bfree * bsize >= needed_bytes || existsSync(paths.journal)) return null;
    return `a failover journal needs ${needed_bytes / 2 ** 20} MiB in ${paths.state_dir}: free space on ${launch.node}`;
  }

  /** Why the shared disks make a failover wait for the fencing, if they do. */
  whyWait(engine: EngineStatus | undefined): string | undefined {
    const [shared] = this.#parts.launch.shared_disks;
    if (shared === undefined) return undefined;
    if (this.#limit_bytes === 0) return `${sharedDiskWait(shared)}; see: kemari tune`;
    if (this.#obstacle !== null) return this.#obstacle ?? 'the shared disks have not been inspected yet';
    if (engine?.accel === 'xen') return 'a guest on Xen has no failover journal';
    const hasFailed = engine !== undefined && engine.peer.connections === this.#failedAfter;
    return hasFailed ? 'the failover journal cannot be created: see the log' : undefined;
  }

  /**
   * Runs a promotion that precedes the fencing.
   * @param resume receives undefined if the guest has no shared disk
   * @throws AgentError unavailable: there is no journal, and the next attempt waits for the fencing
   */
  async resumeWith(
    engine: EngineStatus,
    resume: (journal: JournalSettings | undefined) => Promise<void>,
  ): Promise<void> {
    const { launch, paths, stateStore } = this.#parts;
    if (launch.shared_disks.length === 0) return resume(undefined);
    const obstacle = this.whyWait(engine);
    if (obstacle !== undefined) throw new AgentError('unavailable', obstacle);
    try {
      await resume({ path: paths.journal, limit_bytes: this.#limit_bytes });
    } catch (error) {
      // The engine refuses if it cannot create the journal. A journal may also take the last space for state.json.
      const isRefused = error instanceof EngineRefusal && error.engine_code !== 'engine-failed';
      if (!isRefused && error !== stateStore.failure) throw error;
      this.#failedAfter = engine.peer.connections;
      throw new AgentError('unavailable', `the guest waits for the fencing: ${messageOf(error)}`, {
        cause: error,
      });
    }
  }
}
