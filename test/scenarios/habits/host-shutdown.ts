// What a host shutdown does to an instance that Pacemaker has left running.
import { expect } from 'vitest';
import { waitFor } from '../../lab/wait-for.js';
import { WAIT, shell } from '../admin/boot-steps.js';
import { startTraffic } from '../hooks.js';
import type { ProtectedGuest } from '../protected-guest.js';

export async function setMaintenance(guest: ProtectedGuest, node: string, isOn: boolean): Promise<void> {
  await shell(guest, node, `pcs property set maintenance-mode=${isOn}`);
  await guest.lab.idle(node);
}

/** Sends SIGTERM to all processes of the instance at once, as systemd does to a scope, and waits for their exit. */
export async function terminate(guest: ProtectedGuest, node: string): Promise<void> {
  const record = await shell(guest, node, `cat /run/kemari/${guest.resource}/processes.json`);
  const { supervisor, engine } = JSON.parse(record) as Record<'supervisor' | 'engine', { pid: number }>;
  const children = await shell(guest, node, `cat /proc/${engine.pid}/task/*/children`);
  const pids = `${engine.pid} ${children} ${supervisor.pid}`;
  await shell(guest, node, `kill -TERM ${pids}`);
  const remaining = () => shell(guest, node, `for pid in ${pids}; do [ ! -e /proc/$pid ] || echo $pid; done`);
  await waitFor(`the processes on ${node} to exit`, async () => (await remaining()) === '', WAIT);
}

/** The node leaves the cluster first, so nothing but the sync link can report the end of its instance. */
export async function shutDownHost(guest: ProtectedGuest, node: string): Promise<void> {
  await shell(guest, node, '/run/project/test/lab/node/stop-cluster.sh');
  await terminate(guest, node);
  await guest.lab.power.off(node);
}

export async function startHost(guest: ProtectedGuest, node: string): Promise<void> {
  await guest.lab.power.on(node);
  const isOnline = async () =>
    (await guest.lab.status(node)).nodes.every(({ online, pending }) => online && !pending);
  await waitFor(`${node} to rejoin`, isOnline, WAIT);
}

export async function expectRebootOfPassiveHostToBeHarmless(guest: ProtectedGuest): Promise<void> {
  const [primary, promotions] = [await guest.primary(), await guest.promotions()];
  const secondary = guest.other(primary);
  const traffic = await startTraffic(guest);
  await setMaintenance(guest, primary, true);
  await shutDownHost(guest, secondary);
  await guest.state(primary, ['solo']);
  await traffic.answered(100);
  await startHost(guest, secondary);
  const state = await shell(guest, secondary, `cat /var/lib/kemari/${guest.resource}/state.json`);
  expect(JSON.parse(state)).toMatchObject({ sync: 'outdated' });
  await setMaintenance(guest, primary, false);
  expect(await guest.protected()).toBe(primary);
  expect(await guest.promotions()).toBe(promotions);
}
