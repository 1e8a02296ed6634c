// Observes a guest whose configuration changes while it runs.
import { readFile } from 'node:fs/promises';
import { resourceStatus, type ResourceStatus } from '../../lab/kemari/status.js';
import { waitFor } from '../../lab/wait-for.js';
import type { ProtectedGuest } from '../protected-guest.js';

const WAIT = { timeout_ms: 90_000, interval_ms: 500 };

export interface SettingsStatus extends ResourceStatus {
  readonly peers: readonly string[];
  readonly pending_changes: readonly string[];
  readonly rejected_parameters: Readonly<Record<string, string>>;
}

export async function settingsStatus(guest: ProtectedGuest, node: string): Promise<SettingsStatus> {
  return (await resourceStatus(guest.lab, node, guest.resource)) as SettingsStatus;
}

/** Repeats `check` until it no longer throws. */
export async function until(what: string, check: () => Promise<void>): Promise<void> {
  await waitFor(what, () => check().then(() => true), WAIT);
}

export async function pcs(guest: ProtectedGuest, ...words: readonly string[]): Promise<void> {
  await guest.lab.node(guest.lab.nodes[0] ?? '').run(['pcs', ...words], { timeout_ms: 120_000 });
}

/** Counts a message in the engine logs of all hosts. */
export async function engineLogCount(guest: ProtectedGuest, message: string): Promise<number> {
  const { lab, resource } = guest;
  const read = (node: string) =>
    readFile(lab.onDisk(node, `/var/log/kemari/${resource}.engine.log`), 'utf8').catch(() => '');
  return (await Promise.all(lab.machines.map(read))).join('').split(message).length - 1;
}

export async function coldBoots(guest: ProtectedGuest): Promise<number> {
  const { lab, resource } = guest;
  const read = (node: string) =>
    readFile(lab.onDisk(node, `/var/log/kemari/${resource}.log`), 'utf8').catch(() => '');
  return (await Promise.all(lab.machines.map(read))).join('').split('"mode":"cold"').length - 1;
}

/** The remote endpoints of the TCP connections of the engine on `node`. */
export async function linkEndpoints(guest: ProtectedGuest, node: string): Promise<string[]> {
  const sockets = await guest.lab.node(node).run(['ss', '-Htnp', 'state', 'established']);
  const lines = sockets.split('\n').filter((line) => line.includes('kemari-engine'));
  return lines.map((line) => line.trim().split(/\s+/)[3] ?? '');
}
