// The rolling upgrade of docs/upgrading.md, and the workload that must survive it.
import { expect } from 'vitest';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic } from '../hooks.js';
import type { ProtectedGuest } from '../protected-guest.js';

/** A replicated disk. It holds the entries of all tests on one cluster. */
export const IMAGE = '/var/lib/vm1.img';
const IMAGE_SIZE = '2G';
const WAIT = { timeout_ms: 120_000 };

/** Installs an update on a node. */
export type Update = (node: string) => Promise<unknown>;

export async function createImages({ lab }: ProtectedGuest): Promise<void> {
  for (const node of lab.nodes) await lab.node(node).run(['truncate', '-s', IMAGE_SIZE, IMAGE]);
}

/** Waits until the guest is protected and has served requests and disk writes in that state. Returns the primary. */
export type Settle = () => Promise<string>;

/** Runs `steps` while one TCP connection and the write verifier use the guest. Fails if either notices a loss. */
export async function underLoad(
  guest: ProtectedGuest,
  steps: (settle: Settle) => Promise<void>,
): Promise<void> {
  const traffic = await startTraffic(guest);
  const verifier = await WriteVerifier.open(guest.lab);
  const settle: Settle = async () => {
    const primary = await guest.protected();
    await Promise.all([traffic.answered(50), verifier.waitForEntries(50)]);
    return primary;
  };
  await settle();
  await steps(settle);
  await settle();
  await verifier.close();
}

/** Puts `node` in standby, updates it and brings it back. Standby of the primary causes a switchover. */
export async function upgradeNode(guest: ProtectedGuest, node: string, update: Update): Promise<void> {
  const host = guest.lab.node(node);
  await host.run(['pcs', 'node', 'standby', node, '--wait'], WAIT);
  await update(node);
  await host.run(['pcs', 'node', 'unstandby', node]);
}

/** Upgrades the secondary, then the primary. */
export async function rollingUpgrade(guest: ProtectedGuest, settle: Settle, update: Update): Promise<void> {
  // Pacemaker lists no primary for a moment after a reload.
  const primary = await waitFor('a primary', () => guest.primary(), WAIT);
  const secondary = guest.other(primary);
  for (const node of [secondary, primary]) {
    await upgradeNode(guest, node, update);
    await guest.lab.node(node).run(['kemari', 'status', '--wait'], WAIT);
    expect(await settle()).toBe(guest.other(node));
  }
}

/** Cuts the primary's power, and waits until the guest has failed over and the node has rejoined the cluster. */
export async function cutPower(guest: ProtectedGuest): Promise<void> {
  const { lab } = guest;
  const primary = await guest.primary();
  const survivor = guest.other(primary);
  await lab.power.crash(primary);
  await guest.promotedOn(survivor);
  await waitFor(
    `${primary} to rejoin`,
    async () => (await lab.status(primary)).nodes.every(({ online, pending }) => online && !pending),
    WAIT,
  );
}
