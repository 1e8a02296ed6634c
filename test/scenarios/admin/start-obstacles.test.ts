// The obstacles of a start that pass by themselves. No test clears a failure.
import { beforeAll, expect, test } from 'vitest';
import { GUEST_BRIDGE } from '../../lab/guest-network.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { WAIT, awaitReason, awaitService, shell, useCluster } from './boot-steps.js';

/** Each node asks a name server on its own loopback interface, which never answers. */
const SILENT_SERVER = `
  rm -f /etc/resolv.conf; printf 'nameserver 127.0.0.1\\noptions timeout:30 attempts:5\\n' >/etc/resolv.conf
  nft 'table ip dns { chain input { type filter hook input priority 0; udp dport 53 drop; }; }'`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ sync_attributes: false });
  await everywhere(() => SILENT_SERVER);
  await everywhere(addAllNames);
  await guest.create({}, { migration_network_suffix: '-sync' });
  await awaitService(guest);
});
useCluster(() => guest);

async function everywhere(line: (node: string) => string): Promise<void> {
  for (const node of guest.lab.nodes) await shell(guest, node, line(node));
}

function addName(node: string, suffix: string): string {
  return `echo ${guest.lab.inventory.address(node, 'sync')} ${node}${suffix} >>/etc/hosts`;
}

function addAllNames(): string {
  return guest.lab.nodes.map((node) => addName(node, '-sync')).join('; ');
}

test('a cold boot uses the last addresses while the name server is down', async () => {
  await shell(guest, 'n1', `pcs resource disable ${RESOURCE}-clone --wait`);
  await everywhere(() => 'grep -v -e -sync /etc/hosts >/run/hosts; cat /run/hosts >/etc/hosts');
  await shell(guest, 'n1', `pcs resource enable ${RESOURCE}-clone`);
  await guest.protected();
  expect(
    (await guest.lab.status('n1')).failures.filter(({ operation }) => operation.includes('start')),
  ).toEqual([]);
  await everywhere(addAllNames);
});

const rename = (from: string, to: string) =>
  `ip link set ${from} down; ip link set ${from} name ${to}; ip link set ${to} up`;

test.for([
  {
    reason: 'not enough memory',
    add: "sed 's/^MemAvailable:.*/MemAvailable: 102400 kB/' /proc/meminfo >/run/meminfo; mount --bind /run/meminfo /proc/meminfo",
    remove: 'umount /proc/meminfo',
  },
  { reason: GUEST_BRIDGE, add: rename(GUEST_BRIDGE, 'away'), remove: rename('away', GUEST_BRIDGE) },
  {
    // The waiting process cannot see this obstacle.
    reason: 'cannot listen',
    add: 'truncate -s 1M /run/image; qemu-nbd --fork -t -f raw --pid-file /run/nbd.pid -p PORT /run/image',
    remove: 'kill $(cat /run/nbd.pid)',
  },
])('a start that fails with "$reason" is repeated', async ({ reason, add, remove }) => {
  const primary = await guest.protected();
  const secondary = guest.other(primary);
  const port = /"port":(\d+)/.exec(
    await shell(guest, secondary, `cat /run/kemari/${RESOURCE}/sync.json`),
  )?.[1];
  await shell(
    guest,
    secondary,
    `pcs node standby --wait; ${add.replace('PORT', port ?? '')}; pcs node unstandby`,
  );
  await awaitReason(guest, primary, reason);
  await shell(guest, secondary, remove);
  expect(await guest.protected()).toBe(primary);
});

test("a first start waits for the node's own name, but not for the peer's", async () => {
  const second = new ProtectedGuest(guest.lab, 2);
  await writeDomain(guest.lab, second.resource, domainXml({ number: 2 }));
  await guest.lab.node('n1').run(createCommand(second.resource, { migration_network_suffix: '-new' }));
  await awaitReason(second, 'n1', 'fix /etc/hosts or DNS');
  await everywhere((node) => addName(node, '-new'));
  const primary = await waitFor('the boot', () => second.primary(), WAIT);
  await awaitService(second);
  await expect
    .poll(() => shell(guest, primary, `kemari status ${second.resource} || true`), {
      timeout: WAIT.timeout_ms,
    })
    .toContain(`the host name ${guest.other(primary)}-new`);
  await everywhere((node) => addName(guest.other(node), '-new'));
  expect(await second.protected()).toBe(primary);
});
