// Host firewalls. The rules and the sysctl belong to the network namespace of a node.
import { existsSync } from 'node:fs';
import { beforeAll, expect, test } from 'vitest';
import { moveCommand } from '../../lab/kemari/resource.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout: 90_000, interval: 1000 };
const BR_NETFILTER = '/proc/sys/net/bridge/bridge-nf-call-iptables';
const LIKE_DOCKER = `
  iptables -N DOCKER-USER; iptables -A DOCKER-USER -j RETURN; iptables -A FORWARD -j DOCKER-USER
  iptables -A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
  iptables -A FORWARD -i docker0 ! -o docker0 -j ACCEPT
  iptables -P FORWARD DROP`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await guest.create();
});
useProtectedGuest(() => guest);

const shell = (node: string, line: string) => guest.lab.node(node).run(['sh', '-ec', line]);
const doctor = (node: string) => shell(node, 'kemari doctor || true');
const failedCheck = (node: string) => shell(node, '! kemari status --check');

test('doctor names a blocked sync port', async () => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  const about = `sync port of ${RESOURCE} on ${secondary}`;
  const [, port = ''] = new RegExp(`^ok +${about}: \\S+ port (\\d+)`, 'm').exec(await doctor(primary)) ?? [];
  expect(port).not.toBe('');
  await shell(secondary, `iptables -A INPUT -p tcp --dport ${port} -j DROP`);
  await guest.state(primary, ['solo'], WAIT.timeout);
  expect(await doctor(primary)).toMatch(
    new RegExp(`^BAD +${about}: failed to connect .*\\n.* allow TCP port ${port} from ${primary}`, 'm'),
  );
  await shell(secondary, 'iptables -F INPUT');
});

test.skipIf(!existsSync(BR_NETFILTER))(
  'a guest neither moves to nor stays on a node that drops its bridged frames',
  async () => {
    const primary = await guest.primary();
    const secondary = guest.other(primary);
    for (const node of guest.lab.nodes) await shell(node, `echo 1 >${BR_NETFILTER}`);
    await shell(primary, 'kemari status --check --wait');
    expect(await doctor(secondary)).not.toContain('firewall on');
    const traffic = await startTraffic(guest);

    await shell(secondary, LIKE_DOCKER);
    await expect
      .poll(() => failedCheck(primary), WAIT)
      .toContain('the firewall chain ip filter FORWARD drops');
    await expect
      .poll(() => shell(secondary, `attrd_updater -Q -n master-${RESOURCE}`), WAIT)
      .toContain('-INFINITY');
    expect((await guest.lab.exec(primary, moveCommand(RESOURCE, secondary))).stderr).toContain(
      'Unable to move',
    );
    const [, remedy = 'false'] =
      /^BAD +firewall on .*\n.*configuration: (.*)$/m.exec(await doctor(secondary)) ?? [];
    await shell(secondary, remedy);
    await shell(primary, 'kemari status --check --wait --timeout 90');

    await shell(primary, LIKE_DOCKER);
    await guest.promotedOn(secondary);
    await traffic.answered(50);
    expect(await guest.coldBoots()).toBe(1);
  },
);
