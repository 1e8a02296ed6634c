// A failover needs the fence device, so the status check must notice a broken one.
import { beforeAll, expect, test } from 'vitest';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';

const WAIT = { timeout: 60_000, interval: 1000 };

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await guest.create();
});
useProtectedGuest(() => guest);

async function checked(exit_code: number, text: string): Promise<void> {
  for (const node of guest.lab.nodes)
    await expect
      .poll(() => guest.lab.exec(node, ['kemari', 'status', '--check']), WAIT)
      .toMatchObject({ exit_code, stdout: expect.stringContaining(text) as string });
}

test('the check fails while a fence device has failed or is disabled, and passes after the remedy', async () => {
  const stonith = (...words: string[]) => guest.lab.node('n1').run(['pcs', 'stonith', ...words]);
  await checked(0, 'protected');
  await stonith('update', 'fence-n1', 'pcmk_monitor_action=unsupported');
  await checked(1, 'pcs stonith cleanup fence-n1');
  await stonith('update', 'fence-n1', 'pcmk_monitor_action=');
  await stonith('cleanup', 'fence-n1');
  await checked(0, 'protected');
  await stonith('disable', 'fence-n2');
  await checked(1, 'pcs stonith enable fence-n2');
  await stonith('enable', 'fence-n2');
  await checked(0, 'protected');
});
