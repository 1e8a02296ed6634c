// Steps of the scenarios in which the primary goes into standby during a sync that outlasts the demote's timeout.
import { expect } from 'vitest';
import { INTERFACES } from '../../lab/networks.js';
import type { LabOptions } from '../../lab/settings.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

export const POLL = { timeout: 60_000, interval: 250 };
/** Exists on a node while the storage runs there. */
export const STORAGE_STATE = '/run/fs.state';
/** Exists on a node while a VM there has postponed its demote. */
export const LEASES = '/run/kemari/.maintenance';
/** Returns as soon as the CIB has a maintenance of Kemari's spelling. */
export const AWAIT_MAINTENANCE = `until cibadmin --query --xpath "//nvpair[@name='maintenance'][starts-with(@value,'y')]" >/dev/null 2>&1; do sleep 0.2; done`;
export const SLOW_LINK = `tc qdisc add dev ${INTERFACES.sync} root tbf rate 1mbit burst 16kb latency 400ms`;

export function shell({ lab }: ProtectedGuest, node: string, line: string): Promise<string> {
  return lab.node(node).run(['bash', '-ec', line], { timeout_ms: 120_000 });
}

/** Creates the VM with the manual's order after a storage clone. */
export async function withStorage(guest: ProtectedGuest): Promise<void> {
  await shell(guest, 'n1', `pcs resource create fs ocf:pacemaker:Dummy state=${STORAGE_STATE} clone`);
  await guest.create({ memory_mib: 128 });
  await shell(guest, 'n1', `pcs constraint order fs-clone then ${RESOURCE}-clone`);
}

/** The short timeout of the demote stands for a large guest. */
export async function guestOnStorage(options: LabOptions): Promise<ProtectedGuest> {
  const guest = await ProtectedGuest.hosts(options);
  await withStorage(guest);
  await shell(guest, 'n1', `pcs resource update ${RESOURCE} op demote timeout=24s`);
  return guest;
}

/** Gives the guest a sync that does not end before `finishSync`. Returns the primary, which is then in standby. */
export async function standbyDuringSync(guest: ProtectedGuest, change = 'true'): Promise<string> {
  const primary = await guest.protected();
  const others = guest.lab.nodes.filter((node) => node !== primary).join(' ');
  await shell(guest, primary, `pcs node standby ${others} --wait; ${change}; ${SLOW_LINK}`);
  await shell(guest, primary, `pcs node unstandby ${others} --wait; pcs node standby ${primary}`);
  await guest.state(primary, ['syncing']);
  return primary;
}

export async function finishSync(guest: ProtectedGuest, primary: string): Promise<void> {
  await shell(guest, primary, `tc qdisc del dev ${INTERFACES.sync} root`);
}

/** Returns as soon as the CIB has a postponement. */
export async function postponement(guest: ProtectedGuest, primary: string): Promise<void> {
  await shell(guest, primary, AWAIT_MAINTENANCE);
}

/** The storage and the engine, as far as they run on the node. */
export async function runningOn(guest: ProtectedGuest, node: string): Promise<string[]> {
  const list = `[ ! -e ${STORAGE_STATE} ] || echo storage; ! pidof kemari-engine >/dev/null || echo engine`;
  return (await shell(guest, node, list)).split('\n').filter((line) => line !== '');
}

/** Waits until the CIB has neither a postponement nor a failed action. */
export async function expectCleanCib(guest: ProtectedGuest, node: string): Promise<void> {
  await expect
    .poll(() => shell(guest, node, 'cibadmin --query'), POLL)
    .not.toContain('"maintenance" value="y"');
  await expect.poll(() => shell(guest, node, 'crm_mon -1'), POLL).not.toContain('Failed');
}
