// Keeps the CIB in a state in which Pacemaker's scheduler does not restart a healthy instance.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { mendProbeRecord } from '../../pacemaker/workarounds/probe-record.js';
import type { SupervisorParts } from './parts.js';

/** Call this before a probe is told that the instance runs. Waits a limited time and never throws. */
export async function prepareProbe({ launch, store, log }: SupervisorParts): Promise<void> {
  store.update({ probed_at: monotonic() });
  const prepare = async () => {
    // The record of the pending probe can reach the CIB after the probe has started.
    for (let tries = 0; tries < limits.probe_record_tries; tries += 1) {
      const step = await mendProbeRecord(launch.resource, launch.node, true);
      if (step === 'prepare' || step === 'unsupported') return;
      await sleep(limits.report_poll_ms);
    }
  };
  const prepared = prepare().catch((error: unknown) => {
    log.warn({ error: messageOf(error) }, 'failed to prepare the record of a probe');
  });
  await Promise.race([prepared, sleep(2 * limits.cluster_tool_ms, undefined, { ref: false })]);
}

export async function checkProbeRecord({ launch, store, log }: SupervisorParts): Promise<void> {
  const { probed_at } = store.model;
  const step = await mendProbeRecord(launch.resource, launch.node, false);
  if (step === 'repair') log.info('updated the record of a probe, so that parameters stay reloadable');
  if ((step === 'done' || step === 'unsupported') && probed_at === store.model.probed_at)
    store.update({ probed_at: undefined });
}
