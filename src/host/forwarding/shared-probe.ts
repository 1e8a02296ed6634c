// Lets the VMs on the same bridges share a check that has found the firewall open.
import { createHash } from 'node:crypto';
import * as v from 'valibot';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import { readShared, writeShared, type SharedResult } from '../shared-result.js';
import { findFirewallBlocks, type FirewallBlock, type Nic } from './probe.js';

/** Returns the certain blocks of IPv4. Each VM confirms a block by itself. Never throws. */
export async function sharedFirewallBlocks(
  directory: string,
  interfaces: readonly Nic[],
): Promise<SharedResult<(FirewallBlock | undefined)[]>> {
  const ports = interfaces.map(({ bridge, port }) => [
    bridge,
    Boolean(port?.openvswitch),
    Boolean(port?.vlan),
  ]);
  const key = createHash('sha256').update(JSON.stringify(ports)).digest('hex').slice(0, 12);
  const file = `${directory}/.firewall-${key}.json`;
  const last = await readShared(file, v.literal('open'));
  const began_ms = monotonic();
  if (last && began_ms - last.began_ms < limits.firewall_check_ms)
    return { began_ms: last.began_ms, value: interfaces.map(() => undefined) };
  const found = await findFirewallBlocks(interfaces, ['ip']);
  const value = found.map((block) => (block?.is_certain ? block : undefined));
  await writeShared(file, { began_ms, value: value.some(Boolean) ? 'blocked' : 'open' });
  return { began_ms, value };
}
