import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { canOutweighSoleCopy, hasPromotedConstraint } from '../../pacemaker/hazards.js';
import { mendProbeRecord } from '../../pacemaker/probe-record.js';
import { completeSettings } from '../../pacemaker/production-settings.js';
import { readResourceSettings } from '../../pacemaker/resource-settings.js';
import { cibConfiguration } from '../../pacemaker/tools.js';
import type { Launch } from '../../state/launch.js';
import type { TopScoreNeed } from '../model/score-attribute.js';

/** Keeps the CIB in a state in which Pacemaker's scheduler does not restart a healthy instance. */
export class SchedulerGuard {
  readonly #launch: Launch;
  readonly #log: Logger;
  readonly #onSettings: (need: TopScoreNeed) => void;
  /** The monotonic time of the next check of the settings. */
  #settingsAt = monotonic() + limits.cib_settings_first_ms;
  #settingsDelay: number = limits.cib_settings_first_ms;
  /** The monotonic time of the next check of the history. A new supervisor may have missed a probe. */
  #probeAt: number | undefined = monotonic() + limits.probe_record_ms;
  #probes = 0;
  #hadSoleCopy = false;
  #isBusy = false;

  /** @param onSettings told whether a constraint could outweigh the usual score of the guest's only copy */
  constructor(launch: Launch, log: Logger, onSettings: (need: TopScoreNeed) => void) {
    this.#launch = launch;
    this.#log = log;
    this.#onSettings = onSettings;
  }

  /** Runs about once a second while the instance is active. */
  tick(hasSoleCopy: boolean): void {
    const now = monotonic();
    if (hasSoleCopy && !this.#hadSoleCopy) {
      this.#settingsDelay = limits.cib_settings_first_ms;
      this.#settingsAt = Math.min(this.#settingsAt, now + this.#settingsDelay);
    }
    this.#hadSoleCopy = hasSoleCopy;
    if (this.#isBusy) return;
    if (now >= (this.#probeAt ?? Infinity)) this.#run('operation history', this.#checkHistory());
    else if (now >= this.#settingsAt) this.#run('resource settings', this.#checkSettings());
  }

  /** Call this before a probe is told that the instance runs. Waits a limited time and never throws. */
  async prepareProbe(): Promise<void> {
    const { resource, node } = this.#launch;
    const deadline = monotonic() + limits.probe_record_ms;
    this.#probes += 1;
    this.#probeAt = deadline;
    const prepare = async () => {
      // The record of the pending probe can reach the CIB after the probe has started.
      for (let tries = 0; tries < limits.probe_record_tries; tries += 1) {
        const step = await mendProbeRecord(resource, node, true);
        if (step === 'prepare' || step === 'unsupported') return;
        await sleep(limits.report_poll_ms);
      }
    };
    const prepared = prepare().catch((error: unknown) => {
      this.#log.warn({ error: messageOf(error) }, 'failed to prepare the record of a probe');
    });
    await Promise.race([prepared, sleep(2 * limits.cluster_tool_ms, undefined, { ref: false })]);
  }

  #run(subject: string, check: Promise<void>): void {
    this.#isBusy = true;
    void check
      .catch((error: unknown) => {
        this.#log.debug({ error: messageOf(error) }, `failed to check the ${subject} in the CIB`);
      })
      .finally(() => {
        this.#isBusy = false;
      });
  }

  async #checkHistory(): Promise<void> {
    const probes = this.#probes;
    this.#probeAt = monotonic() + limits.probe_record_ms;
    const step = await mendProbeRecord(this.#launch.resource, this.#launch.node, false);
    if (step === 'repair')
      this.#log.info('updated the record of a probe, so that parameters stay reloadable');
    if ((step === 'done' || step === 'unsupported') && probes === this.#probes) this.#probeAt = undefined;
  }

  /** A pcs command that runs during the start can overwrite the added settings, so the first checks come early. */
  async #checkSettings(): Promise<void> {
    this.#settingsDelay = Math.min(2 * this.#settingsDelay, limits.cib_settings_max_ms);
    this.#settingsAt = monotonic() + this.#settingsDelay;
    const { resource } = this.#launch;
    const cib = await cibConfiguration();
    const vm = readResourceSettings(cib, resource);
    if (!vm || !canOutweighSoleCopy(cib, vm)) this.#onSettings('none');
    else this.#onSettings(hasPromotedConstraint(cib, vm) ? 'urgent' : 'precaution');
    if (!(await completeSettings(cib, resource))) return;
    this.#log.info('updated the production settings in the CIB');
    // The update may have changed the stickiness.
    this.#settingsAt = monotonic();
  }
}
