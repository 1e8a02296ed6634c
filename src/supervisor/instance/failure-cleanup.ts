import type { Logger } from 'pino';
import { toAgentError, type AgentError } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import { killAndWait, type ProcessIdentity } from '../../common/process-identity.js';
import { cleanUpNetwork } from '../../engine/network-cleanup.js';
import type { ReportEvidence } from '../cluster/decide-report.js';
import type { EngineSession } from '../process/engine-session.js';
import { readSpec, type Launch } from '../../state/launch.js';
import type { LocalEngine } from './local-engine.js';
import { reportEngineFailure } from '../cluster/report-failure.js';
import { lateWritesError, survivorError } from '../process/survivor-error.js';
import { destroyXenDomains } from '../process/xen-domains.js';
import { markAsXenGuest } from '../process/xen-marker.js';

/** Cleans up after an engine failure: kills the remaining processes and Xen domains, and reports the failure to Pacemaker. */
export class FailureCleanup {
  readonly #launch: Launch;
  readonly #paths: ResourcePaths;
  readonly #log: Logger;
  #survivors: readonly ProcessIdentity[] = [];
  /** SIGKILL was sent and waited for. */
  #isCleanedUp = false;
  /** An error says why a Xen domain may remain. */
  #domains: 'unchecked' | 'gone' | AgentError = 'unchecked';
  /** The failed primary has been demoted. Pacemaker must promote the peer before it sees another failure here. */
  #isDemoted = false;
  #report: 'none' | 'due' | 'over' = 'none';

  constructor(launch: Launch, paths: ResourcePaths, log: Logger) {
    this.#paths = paths;
    this.#launch = launch;
    this.#log = log;
  }

  /** All processes and Xen domains are confirmed dead. */
  get areGone(): boolean {
    return this.#isCleanedUp && this.#survivors.length === 0 && this.#domains === 'gone';
  }

  /** Why a Xen domain may have survived the last cleanup. */
  get domainError(): AgentError | undefined {
    return typeof this.#domains === 'string' ? undefined : this.#domains;
  }

  /**
   * Destroys the Xen domains of an earlier engine that left no record, and records that the next engine creates one.
   * @throws AgentError survivor
   */
  async beforeStart(): Promise<void> {
    await this.#destroyDomains();
    if (this.domainError) throw this.domainError;
    this.#domains = 'unchecked';
    // The engine reports an unreadable specification, and creates no domain.
    const spec = await readSpec(this.#paths).catch(() => undefined);
    if (spec?.xen) await markAsXenGuest(this.#paths.resource);
  }

  /** The failure will be reported once the cluster is idle. */
  get isReportDue(): boolean {
    return this.#report === 'due' && this.#isDemoted;
  }

  /** Kills the processes of an engine that has no session. */
  async endProcesses(processes: readonly ProcessIdentity[]): Promise<void> {
    this.#survivors = await killAndWait(processes, limits.kill_ms, limits.exit_ms);
    this.#noteKilled();
    await this.#destroyDomains();
  }

  async end(session: EngineSession | undefined): Promise<void> {
    if (session) this.#survivors = await session.kill();
    this.#noteKilled();
    if (this.#survivors.length > 0)
      this.#log.error({ survivors: this.#survivors }, 'processes outlived SIGKILL');
    await this.#destroyDomains();
  }

  async #destroyDomains(): Promise<void> {
    if (this.areGone) return;
    try {
      await destroyXenDomains(this.#paths, () => this.#launch.node);
      this.#domains = 'gone';
    } catch (error) {
      this.#domains = toAgentError(error, 'survivor');
      this.#log.error(this.#domains.message);
    }
  }

  /** A macvtap device still holds the guest's address on this host. Its removal must not delay the failover. */
  #noteKilled(): void {
    if (!this.#isCleanedUp) void cleanUpNetwork(this.#paths);
    this.#isCleanedUp = true;
  }

  /**
   * Kills the guest and verifies that it is dead, because Pacemaker promotes the peer after a successful demote.
   * @throws AgentError survivor
   */
  async endForDemote(
    session: EngineSession | undefined,
    { wasPromoted, mayWriteLate }: Pick<LocalEngine, 'wasPromoted' | 'mayWriteLate'>,
  ): Promise<void> {
    // Wait only briefly for a process blocked in the kernel. Stopping or fencing this node then permits the failover.
    if (this.#survivors.length > 0)
      this.#survivors = await killAndWait(this.#survivors, limits.kill_ms, limits.exit_ms);
    await this.end(session);
    if (this.#survivors.length > 0) throw survivorError(this.#launch.resource, this.#survivors);
    if (this.domainError) throw this.domainError;
    if (mayWriteLate) throw lateWritesError(this.#launch.resource);
    this.#isDemoted ||= wasPromoted;
  }

  /**
   * Reports the failure once, in the background. A secondary reports when it fails, and a primary after its demote.
   * @param seen returns the current resource state
   */
  report(seen: () => Pick<ReportEvidence, 'phase' | 'was_promoted'>): void {
    if (this.#report !== 'none' || seen().was_promoted) return;
    this.#report = 'due';
    void reportEngineFailure({ launch: this.#launch, log: this.#log, seen }).finally(() => {
      this.#report = 'over';
    });
  }
}
