// Measures what idle protected guests cost.
import { setTimeout as sleep } from 'node:timers/promises';
import { limits } from '../../../src/common/limits.js';
import { guestAddress, guestEthernetAddress } from '../../lab/networks.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { plainCommand } from '../testbed/plain-command.js';
import { GUEST_MIB, type Fleet, type Placement } from './fleet.js';
import { countQueries } from './queries.js';
import { PLAIN_TAP, cpuSeconds, memoryMib, usageOf, type Usage } from './usage.js';

/** A VM number that no protected guest has. */
const PLAIN_NUMBER = 99;

export interface IdleCost {
  /** Percent of one CPU on all nodes together. Per VM, except `plain`. */
  readonly cpu_percent: Usage;
  /** The memory of Kemari and QEMU per VM, without the two copies of guest RAM. */
  readonly memory_mib: number;
  readonly queries_per_minute: number;
}

/** The CPU percentage of QEMU and all of Kemari's processes. */
export function vmCpuPercent({ cpu_percent: { qemu, engine, supervisor, actions } }: IdleCost): number {
  return qemu + engine + supervisor + actions;
}

/** Boots a copy of a protected guest in plain QEMU, on the same node. It runs until that node loses power. */
export async function startPlainGuest({ guest, primary }: Placement): Promise<void> {
  const node = guest.lab.node(primary);
  const address = guestAddress(PLAIN_NUMBER);
  const original = await node.run(['cat', `/proc/${(await guest.engine(primary)).qemu_pid}/cmdline`]);
  const command = plainCommand(original.split('\0').slice(0, -1), {
    ...{ tap: PLAIN_TAP, address, mac: guestEthernetAddress(PLAIN_NUMBER) },
    console_log: '/var/log/plain.console',
  });
  await node.run(['ip', 'tuntap', 'add', 'dev', PLAIN_TAP, 'mode', 'tap']);
  await node.run(['ip', 'link', 'set', 'dev', PLAIN_TAP, 'master', 'br0', 'up']);
  await node.run(['sh', '-c', 'setsid --fork "$@" </dev/null >/var/log/plain.log 2>&1', 'sh', ...command]);
  await Traffic.guestIsUp(guest.lab, address);
}

/** Waits until the cluster is quiet, and then observes it for `span_ms`. */
export async function measureIdleCost(fleet: Fleet, span_ms: number): Promise<IdleCost> {
  const { lab, guests } = fleet;
  await fleet.settled();
  await sleep(limits.degraded_settle_ms);
  const sample = async () => ({
    cpu: await cpuSeconds(lab),
    queries: await countQueries(lab),
    at_s: performance.now() / 1000,
  });
  const before = await sample();
  await sleep(span_ms);
  const after = await sample();
  const seconds = after.at_s - before.at_s;
  const { qemu, engine, supervisor } = await memoryMib(lab);
  return {
    cpu_percent: usageOf(
      (one) => (100 * (after.cpu[one] - before.cpu[one])) / seconds / (one === 'plain' ? 1 : guests.length),
    ),
    memory_mib: (qemu + engine + supervisor) / guests.length - 2 * GUEST_MIB,
    queries_per_minute: (60 * (after.queries - before.queries)) / seconds / guests.length,
  };
}
