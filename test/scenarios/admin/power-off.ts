// A power-off inside the guest, on a cluster that bans a node at its first failure.
import { beforeAll, expect, test } from 'vitest';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import { awaitService, createWithDisks, shell, WAIT } from './boot-steps.js';

export function powerOffScenarios(debian?: string): void {
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await ProtectedGuest.hosts({ debian });
    await shell(guest, 'n1', 'pcs resource defaults update migration-threshold=1');
    await createWithDisks(guest, { n1: 'old' }, { disk_mode: 'replicated' });
  });
  useProtectedGuest(() => guest);

  async function powerOff(): Promise<void> {
    const boots = await guest.coldBoots();
    await awaitService(guest);
    const script = `exec 3<>/dev/tcp/${guest.address}/${COUNTER_PORT}; echo poweroff >&3; sleep 1`;
    await guest.lab.client.run(['bash', '-c', script]);
    await waitFor('the next boot', async () => (await guest.coldBoots()) > boots, WAIT);
    await guest.lab.idle(await guest.protected());
  }

  async function failCounts(): Promise<string[]> {
    const status = await shell(guest, 'n1', 'cibadmin --query --scope status');
    return status.match(/(?<=name="fail-count-)[^"]+" value="[^0][^"]*/g) ?? [];
  }

  test('the guest boots protected after each power-off, with migration-threshold=1', async () => {
    for (let round = 0; round < 3; round += 1) {
      await powerOff();
      expect(await failCounts()).toEqual([]);
    }
  });

  test('a power-off leaves the count of real failures alone', async () => {
    await shell(guest, 'n1', 'pcs resource defaults update migration-threshold=9');
    for (const node of guest.lab.nodes)
      for (const interval of [5000, 10_000])
        await shell(guest, node, `attrd_updater -n 'fail-count-vm1#monitor_${interval}' -U 1`);
    await expect.poll(failCounts).toHaveLength(4);
    const before = await failCounts();
    await powerOff();
    expect(await failCounts()).toEqual(before);
  });

  test('the loss of an engine still counts', async () => {
    const secondary = await guest.secondary();
    const before = await failCounts();
    await guest.killEngine(secondary);
    await expect.poll(failCounts, { timeout: WAIT.timeout_ms }).not.toEqual(before);
    await guest.lab.idle(await guest.protected());
    expect(await failCounts()).not.toEqual(before);
  });
}
