// Announces a forced power-off at the stop of `kemari release`.
import { isForced } from '../../actions/shutdown-mode.js';
import { planStop, shutdownTime } from '../../actions/plan-stop.js';
import type { Element } from '../../common/xml.js';
import { timeOf } from '../../pacemaker/fencing-settings.js';
import { readResourceSettings } from '../../pacemaker/resource-settings.js';
import { vmResources } from '../../pacemaker/resources.js';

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
