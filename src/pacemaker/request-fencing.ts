// Sends a fence action of the scheduler to the fencer, as Pacemaker's controller would.
import { descendants, type Element } from '../common/xml.js';
import { fencingPropertyValues } from './fencing-properties.js';
import { timeOf } from './fencing-settings.js';
import { parseScore } from './resource-settings.js';
import { tool } from './tools.js';
import type { GraphAction } from './transition-graph.js';

const DEFAULT_ATTEMPTS = 10;

/** Whether the controller would have given up after the failures in the fencing history. Pure. */
export function areAttemptsUsedUp(cib: Element, history: Element, node: string, since_ms: number): boolean {
  const [configured] = descendants(cib, 'crm_config').flatMap((one) =>
    fencingPropertyValues(one, 'max-attempts'),
  );
  const failures = descendants(history, 'fence_event').filter(
    ({ attributes }) =>
      attributes.get('target') === node &&
      attributes.get('status') === 'failed' &&
      Date.parse(attributes.get('completed') ?? '') >= since_ms,
  );
  return failures.length >= (parseScore(configured) < 1 ? DEFAULT_ATTEMPTS : parseScore(configured));
}

/**
 * The options of stonith_admin. The fencer adds the delays of the device. Pure.
 * @param tolerance_ms the fencer does nothing if it has fenced the node within this time, because the node may be back
 */
export function fencingOptions(
  { node = '', meta }: GraphAction,
  timeout: string | undefined,
  tolerance_ms: number,
): string[] {
  const timeout_s = Math.floor(timeOf(timeout) / 1000);
  return [
    `${meta('stonith_action') === 'reboot' ? '--reboot' : '--fence'}=${node}`,
    `--delay=${meta('priority_fencing_delay') ?? '0'}`,
    `--tolerance=${Math.ceil(tolerance_ms / 1000)}`,
    ...(timeout_s > 0 ? [`--timeout=${timeout_s}`] : []),
    '--tag=kemari',
  ];
}

/**
 * Waits until the fencing has ended; the fencer limits that time. Does nothing while another process holds `lock`.
 * @throws AgentError if the fencing fails
 */
export async function requestFencing(lock: string, options: readonly string[]): Promise<void> {
  const args = ['--nonblock', '--conflict-exit-code', '0', '--no-fork', lock, 'stonith_admin', ...options];
  await tool('flock', args, undefined, 0);
}
