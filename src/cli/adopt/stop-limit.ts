// Announces and detects a forced power-off at the stop of `kemari release`.
import { createReadStream, statSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { isForced } from '../../actions/shutdown-mode.js';
import { planStop, shutdownTime } from '../../actions/plan-stop.js';
import type { ResourcePaths } from '../../common/paths.js';
import type { Element } from '../../common/xml.js';
import { timeOf } from '../../pacemaker/fencing-settings.js';
import { readResourceSettings } from '../../pacemaker/resource-settings.js';
import { vmResources } from '../../pacemaker/resources.js';
import { watchGuestEnd } from '../../state/guest-end.js';

/** Pacemaker's timeout for an operation that has none. */
const DEFAULT_TIMEOUT_MS = 20_000;

/** How long a stop waits for the guest's shutdown, in seconds. Pure. */
export function shutdownLimitOf(cib: Element, resource: string): number {
  const force_stop = vmResources(cib)
    .find(({ id }) => id === resource)
    ?.parameters.get('force_stop');
  if (isForced({ OCF_RESKEY_force_stop: force_stop })) return 0;
  const settings = readResourceSettings(cib, resource);
  const timeout =
    settings?.operations.find(({ name }) => name === 'stop')?.timeout ??
    settings?.operationDefault('stop', 'timeout');
  const plan = planStop(timeOf(timeout) || DEFAULT_TIMEOUT_MS);
  return Math.floor(shutdownTime(plan, plan.graceful_until_ms) / 1000);
}

/** Pure. */
export function describeShutdownLimit(resource: string, seconds: number): string {
  const raise = `pcs resource update ${resource} force_stop=false op stop timeout=${seconds + 600}s`;
  const when = seconds === 0 ? 'without a shutdown' : `if it has not shut down after ${seconds} s`;
  return `Kemari forces the guest off ${when}. To give it more time, first run: ${raise}`;
}

/** @returns a function that tells, once, whether the guest was forced off since this call */
export function watchForcedOff(paths: Pick<ResourcePaths, 'run_dir' | 'log'>): () => Promise<boolean> {
  const readEnd = watchGuestEnd(paths);
  const searchLog = watchLog(paths.log);
  return async () => {
    const end = readEnd();
    return end === undefined ? await searchLog() : end === 'forced-off';
  };
}

/** A supervisor of release 0.8.0 reports a forced power-off only in its log. */
function watchLog(log: string): () => Promise<boolean> {
  const sizeOf = () => statSync(log, { throwIfNoEntry: false })?.size ?? 0;
  const before = sizeOf();
  return async () => {
    const size = sizeOf();
    if (size === 0) return false;
    // A smaller file was rotated.
    const input = createReadStream(log, { start: size < before ? 0 : before });
    let isForcedOff = false;
    for await (const line of createInterface({ input })) isForcedOff ||= line.includes('forcing power off');
    return isForcedOff;
  };
}
