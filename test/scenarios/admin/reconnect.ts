// Changes that the established sync link survives, but that would prevent the next connection. Each test follows the remedy.
import { beforeAll, expect, test } from 'vitest';
import { SYNC_KEY } from '../../lab/kemari/install.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import { shell } from './boot-steps.js';
import { awaitCheck } from './site-steps.js';

const SIDES = ['primary', 'secondary'] as const;
const REJECT_CONNECTIONS = `nft 'table inet lab { chain input { type filter hook input priority 0; tcp dport 7900 tcp flags syn drop; }; }'`;

export function reconnectScenarios(debian?: string): void {
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await ProtectedGuest.hosts({ debian });
    await guest.create({ memory_mib: 128 });
  });
  useProtectedGuest(() => guest);

  const passes = (): Promise<string> => awaitCheck(guest, guest.lab.nodes, 0, /protected/);
  const fails = (why: string): Promise<string> =>
    awaitCheck(guest, guest.lab.nodes, 1, new RegExp(`HAZARD +${why}`));

  test.for(SIDES)('a new key on the %s fails the check until it is copied', async (side) => {
    const { lab } = guest;
    const changed = await guest[side]();
    const other = guest.other(changed);
    const traffic = await startTraffic(guest);
    const { generation } = await guest.engine(changed);
    await shell(guest, changed, 'kemari keygen --force');
    const output = await fails(`${changed} could not connect to ${other} again: their sync keys differ`);
    expect(output).toContain(`give the primary and ${await guest.secondary()} the same sync key file`);
    expect((await lab.exec(other, ['kemari', 'doctor'])).stdout).toContain('their sync keys differ');
    const input = await shell(guest, changed, `cat ${SYNC_KEY}`);
    const published = await shell(
      guest,
      other,
      'cibadmin --query; attrd_updater -Q -A -n kemari-settings-vm1; cat /var/log/kemari/*',
    );
    expect(published).not.toContain(input.split('\n')[1]);
    await lab.node(other).run(['tee', SYNC_KEY], { input });
    await passes();
    await traffic.answered(20);
    expect(await guest.engine(changed)).toMatchObject({ generation });
  });

  test.for([
    ['primary', `mv ${SYNC_KEY} /tmp/key`, `mv /tmp/key ${SYNC_KEY}`, 'does not exist'],
    ['secondary', `chmod 644 ${SYNC_KEY}`, `chmod 600 ${SYNC_KEY}`, 'is not private'],
  ] as const)('an unusable key on the %s fails the check', async ([side, damage, repair, why]) => {
    const node = await guest[side]();
    await shell(guest, node, damage);
    await fails(`.*${node} .*again: the sync key ${SYNC_KEY} ${why}`);
    await shell(guest, node, repair);
    await passes();
  });

  test.for(SIDES)(
    'a firewall on the %s that keeps only the established link fails the check',
    async (side) => {
      const node = await guest[side]();
      await shell(guest, node, REJECT_CONNECTIONS);
      const output = await fails(`${guest.other(node)} could not connect to ${node} again: .* port 7900`);
      expect(output).toContain(`open that TCP port in the firewall of ${node}`);
      await shell(guest, node, 'nft delete table inet lab');
      await passes();
    },
  );

  test('a transport that only one node has applied fails the check until the other one can apply it', async () => {
    const secondary = await guest.secondary();
    const update = (value: string) => `pcs resource update vm1 transport=${value} --wait`;
    await shell(guest, secondary, `${update('plain')}; mv ${SYNC_KEY} /tmp/key; ${update('tls')}`);
    await fails(`.* could not connect to ${secondary} again: only one of them uses transport=plain`);
    const { stdout } = await guest.lab.exec(secondary, ['kemari', 'status', 'vm1']);
    expect(stdout).toContain('correct the parameter that it shows as rejected');
    expect(stdout).toMatch(/rejected.*sync key .* does not exist/);
    await shell(guest, secondary, `mv /tmp/key ${SYNC_KEY}`);
    await passes();
  });

  test('a mistyped node in sync_address fails the check until it is corrected', async () => {
    const primary = await guest.primary();
    const secondary = guest.other(primary);
    const addressOf = (node: string) => guest.lab.inventory.address(node, 'sync');
    const update = (name: string) =>
      `pcs resource update vm1 sync_address='${primary}:${addressOf(primary)};${name}:${addressOf(secondary)}' --wait`;
    await shell(guest, primary, update('n9'));
    const output = await fails(`${primary} could not connect to ${secondary} again: it has no sync address`);
    expect(output).toContain(`correct the sync address or the sync port of ${secondary}`);
    await shell(guest, primary, update(secondary));
    await passes();
  });

  test('after the repairs, the guest is protected again after a failover', async () => {
    const primary = await guest.primary();
    const traffic = await startTraffic(guest);
    await guest.killEngine(primary);
    await guest.promotedOn(guest.other(primary));
    await traffic.answered(20);
    await passes();
  });
}
