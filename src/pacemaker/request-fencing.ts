// Sends a fence action of the scheduler to the fencer, as Pacemaker's controller would.
import { descendants, type Element } from '../common/xml.js';
import { fencedNodes } from './fencing-history.js';
import { fencingPropertyValues } from './fencing-properties.js';
import { timeOf } from './fencing-settings.js';
import { parseScore } from './resource-settings.js';
import { tool } from './tools.js';
import type { GraphAction } from './transition-graph.js';

const DEFAULT_ATTEMPTS = 10;

/** The time in which a record of the history belongs to the present loss of a node, in Unix milliseconds. */
export interface Loss {
  readonly since_ms: number;
  /** A later record comes from a clock that was ahead. */
  readonly until_ms: number;
}

const isDuring = ({ since_ms, until_ms }: Loss, at_ms: number): boolean =>
  at_ms >= since_ms && at_ms <= until_ms;

/** Whether the controller would have given up after the failures in the fencing history. Pure. */
export function areAttemptsUsedUp(cib: Element, history: Element, node: string, loss: Loss): boolean {
  const [configured] = descendants(cib, 'crm_config').flatMap((one) =>
    fencingPropertyValues(one, 'max-attempts'),
  );
  const failures = descendants(history, 'fence_event').filter(
    ({ attributes }) =>
      attributes.get('target') === node &&
      attributes.get('status') === 'failed' &&
      isDuring(loss, Date.parse(attributes.get('completed') ?? '')),
  );
  return failures.length >= (parseScore(configured) < 1 ? DEFAULT_ATTEMPTS : parseScore(configured));
}

/** Whether a record from the future would satisfy any tolerance, although the node has not been fenced since its loss. Pure. */
export function misleadsFencer(history: Element, node: string, loss: Loss): boolean {
  const last_ms = (until_ms?: number): number => fencedNodes(history, until_ms).get(node) ?? 0;
  return last_ms() > loss.until_ms && !isDuring(loss, last_ms(loss.until_ms));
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
