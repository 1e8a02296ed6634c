import { bounded } from '../../common/bounded.js';
import { monotonic } from '../../common/clock.js';
import { messageOf, toAgentError, type AgentError } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { killAndWait, type ProcessIdentity } from '../../common/process-identity.js';
import { cleanUpNetwork } from '../../engine/network-cleanup.js';
import { decideReport } from '../cluster/decide-report.js';
import type { EngineSession } from '../process/engine-session.js';
import { readSpec } from '../../state/launch.js';
import type { LocalEngine } from './local-engine.js';
import { lateWritesError, survivorError } from '../process/survivor-error.js';
import { destroyXenDomains } from '../process/xen-domains.js';
import { markAsXenGuest } from '../process/xen-marker.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { controllerState, reportFailure } from '../../pacemaker/report-failure.js';
import { discountPowerOff } from '../../pacemaker/workarounds/power-off-count.js';

/** Cleans up after an engine failure: kills the remaining processes and Xen domains, and reports the failure to Pacemaker. */
export class FailureCleanup {
  readonly #parts: SupervisorParts;
  #survivors: readonly ProcessIdentity[] = [];
  /** SIGKILL was sent and waited for. */
  #isCleanedUp = false;
  /** An error says why a Xen domain may remain. */
  #domains: 'unchecked' | 'gone' | AgentError = 'unchecked';
  /** The failed primary has been demoted. Pacemaker must promote the peer before it sees another failure here. */
  #isDemoted = false;

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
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
    const spec = await readSpec(this.#parts.paths).catch(() => undefined);
    if (spec?.xen) await markAsXenGuest(this.#parts.paths.resource);
  }

  /** The failure will be reported once the cluster is idle. */
  get isReportDue(): boolean {
    return typeof this.#parts.store.model.report_at === 'number' && this.#isDemoted;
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
      this.#parts.log.error({ survivors: this.#survivors }, 'processes outlived SIGKILL');
    await this.#destroyDomains();
  }

  async #destroyDomains(): Promise<void> {
    if (this.areGone) return;
    try {
      await destroyXenDomains(this.#parts.paths, () => this.#parts.launch.node);
      this.#domains = 'gone';
    } catch (error) {
      this.#domains = toAgentError(error, 'survivor');
      this.#parts.log.error(this.#domains.message);
    }
  }

  /** A macvtap device still holds the guest's address on this host. Its removal must not delay the failover. */
  #noteKilled(): void {
    if (!this.#isCleanedUp) void cleanUpNetwork(this.#parts.paths);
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
    if (this.#survivors.length > 0) throw survivorError(this.#parts.launch.resource, this.#survivors);
    if (this.domainError) throw this.domainError;
    if (mayWriteLate) throw lateWritesError(this.#parts.launch.resource);
    this.#isDemoted ||= wasPromoted;
  }

  /** Takes a power-off of the guest off the fail count. Runs beside the stop. Never throws. */
  async discountPowerOff({ seen }: Pick<LocalEngine, 'seen'>): Promise<void> {
    const { launch, paths, store, log } = this.#parts;
    if (store.model.phase !== 'running' || seen?.state !== 'ended') return;
    const discount = discountPowerOff(launch.resource, launch.node, paths.run_dir);
    await bounded('lowering the fail count', discount, 2 * limits.cluster_tool_ms).catch((error: unknown) => {
      const message = `failed to take the power-off off the fail count; run: pcs resource cleanup ${launch.resource}`;
      log.warn({ error: messageOf(error) }, message);
    });
  }

  /** Schedules the report, once. A secondary reports when it fails, and a primary after its demote. */
  requestReport({ wasPromoted }: Pick<LocalEngine, 'wasPromoted'>): void {
    const { store } = this.#parts;
    if (store.model.report_at === undefined && !wasPromoted) store.update({ report_at: monotonic() });
  }

  /** Reports the failure to Pacemaker if `decideReport` permits it. */
  async report(local: Pick<LocalEngine, 'wasPromoted'>): Promise<void> {
    const { launch, store, log } = this.#parts;
    const decide = (controller?: string) => {
      const [{ phase, report_at }, was_promoted] = [store.model, local.wasPromoted];
      return decideReport({ phase, was_promoted, controller, since_loss_ms: monotonic() - (report_at ?? 0) });
    };
    // Skip the controller query if possible. Decide again after it, because the state may have changed.
    const decision = decide() === 'never' ? 'never' : decide(await controllerState());
    if (decision === 'wait') return;
    try {
      if (decision === 'never') return;
      await reportFailure(launch.resource, launch.node);
      log.info('reported the engine failure to Pacemaker');
    } catch (error) {
      const message = 'failed to report the engine failure to Pacemaker; the next monitor will report it';
      log.warn({ error: messageOf(error) }, message);
    } finally {
      store.update({ report_at: null });
    }
  }
}
