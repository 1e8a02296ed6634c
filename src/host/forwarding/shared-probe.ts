// Lets the VMs on the same bridges share a check that has found the firewall open.
import { createHash } from 'node:crypto';
import * as v from 'valibot';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import { readShared, writeShared, type SharedResult } from '../shared-result.js';
import { findFirewallBlocks, type FirewallBlock, type Nic } from './probe.js';

/** The VM that has run the check repeats it this much earlier. All VMs would otherwise find it expired at the same time. */
export const LEAD_MS = 2000;

/**
 * Returns the certain blocks of IPv4. Each VM confirms a block by itself. Never throws.
 * @param own_ms when the last check of this VM began. It does not accept that result again.
 */
export async function sharedFirewallBlocks(
  directory: string,
  interfaces: readonly Nic[],
  own_ms?: number,
): Promise<SharedResult<(FirewallBlock | undefined)[]> & { readonly is_shared?: true }> {
  const ports = interfaces.map(({ bridge, port }) => [
    bridge,
    Boolean(port?.openvswitch),
    Boolean(port?.vlan),
  ]);
  const key = createHash('sha256').update(JSON.stringify(ports)).digest('hex').slice(0, 12);
  const file = `${directory}/.firewall-${key}.json`;
  const last = await readShared(file, v.literal('open'));
  const began_ms = monotonic();
  if (last && last.began_ms !== own_ms && began_ms - last.began_ms < limits.firewall_check_ms)
    return { began_ms: last.began_ms, value: interfaces.map(() => undefined), is_shared: true };
  const found = await findFirewallBlocks(interfaces, ['ip']);
  const value = found.map((block) => (block?.is_certain ? block : undefined));
  await writeShared(file, { began_ms, value: value.some(Boolean) ? 'blocked' : 'open' });
  return { began_ms, value };
}
