// Limits the testbed's sync link to 1 Gbit/s in each direction.
import type { Testbed } from '../testbed/testbed.js';

/** The token bucket passes a burst without delay, so keep it small: 16 KiB take 0.13 ms on a real link. */
const BURST_KIB = 16;

async function onBothHosts(testbed: Testbed, action: string, qdisc: readonly string[]): Promise<void> {
  for (const host of ['n1', 'n2'])
    await testbed.host(host).run(['tc', 'qdisc', action, 'dev', 'sync', 'root', ...qdisc]);
}

export function shapeSyncLink(testbed: Testbed, burst_kib = BURST_KIB): Promise<void> {
  return onBothHosts(testbed, 'replace', [
    'tbf',
    'rate',
    '1gbit',
    'burst',
    `${burst_kib}kb`,
    'latency',
    '50ms',
  ]);
}

export function unshapeSyncLink(testbed: Testbed): Promise<void> {
  return onBothHosts(testbed, 'delete', []);
}
