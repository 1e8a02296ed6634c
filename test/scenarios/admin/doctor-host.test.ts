// Doctor reports faults of a host that leave the guest protected.
import { beforeAll, expect, test } from 'vitest';
import type { Finding } from '../../../src/doctor/finding.js';
import { ProtectedGuest } from '../protected-guest.js';
import { shell, useCluster } from './boot-steps.js';

const POLL = { timeout: 90_000, interval: 1000 };

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ own_clocks: true });
  await guest.create();
});
useCluster(() => guest);

async function findings(node: string, subject: string): Promise<Finding[]> {
  const { stdout } = await guest.lab.exec(node, ['kemari', 'doctor', '--json']);
  return (JSON.parse(stdout) as Finding[]).filter(({ about }) => about.startsWith(subject));
}

test('doctor reports a log directory without space or inodes', async () => {
  expect(await findings('n1', 'logs')).toEqual([]);
  for (const fill of ['cat /dev/zero >full', 'touch {1..9}']) {
    const mount = 'mount -t tmpfs -o size=1M,nr_inodes=4 none /var/log/kemari';
    await shell(guest, 'n1', `${mount}; cd /var/log/kemari; ${fill} || true`);
    expect(await findings('n1', 'logs')).toMatchObject([{ about: 'logs on n1', verdict: 'weak' }]);
    await shell(guest, 'n1', 'umount --lazy /var/log/kemari');
  }
});

test('doctor reports different clocks on both nodes, until they agree again', async () => {
  const [primary, secondary] = [await guest.primary(), await guest.secondary()];
  expect(await findings(primary, 'clocks')).toEqual([]);
  await guest.lab.setClock(secondary, 3600);
  const says = expect.stringContaining(`${secondary} is 3600 s ahead of that of ${primary}`) as string;
  for (const node of [primary, secondary])
    await expect.poll(() => findings(node, 'clocks'), POLL).toMatchObject([{ verdict: 'weak', says }]);
  await guest.lab.setClock(secondary, 0);
  await expect.poll(() => findings(primary, 'clocks'), POLL).toEqual([]);
});
