// Causes a fault, and follows the next step that `kemari status` prints for it.
import { beforeAll, expect, test } from 'vitest';
import { domainPath, domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { openShell } from '../../lab/kemari/shell-session.js';
import { publishSyncAddress } from '../../lab/kemari/sync-network.js';
import { addNode, removeNode } from '../../lab/node-changes.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { WAIT, awaitReason, imageOf, shell } from './boot-steps.js';

const ISO = '/var/lib/drivers.iso';
const KEY = '/etc/kemari/sync.key';
const EJECT_DISK = `disk=$(readlink -f /sys/block/vda)
  for slot in /sys/bus/pci/slots/*; do case $disk in */$(cat $slot/address).0/*) echo 0 >$slot/power;; esac; done`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ spare_nodes: 1 });
  const source = imageOf(guest);
  for (const node of guest.lab.machines)
    await shell(guest, node, `truncate -s 16M ${source}; truncate -s 1M ${ISO}`);
  const cdrom = `<disk type='file' device='cdrom'><source file='${ISO}'/><target dev='hdc' bus='ide'/></disk>`;
  const xml = domainXml({ disk: { source } })
    .replace('</cmdline>', ' kemari.shell=1</cmdline>')
    .replace('</devices>', `${cdrom}</devices>`);
  await writeDomain(guest.lab, RESOURCE, xml);
  await guest.lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
});
useProtectedGuest(() => guest);

/** Waits until the status on `node` matches, and returns the first group of the pattern. */
function awaitStatus(node: string, pattern: RegExp): Promise<string> {
  const read = async () => {
    const { stdout } = await guest.lab.exec(node, ['kemari', 'status']);
    expect(stdout).toMatch(pattern);
    return pattern.exec(stdout)?.[1] ?? stdout;
  };
  return waitFor(`the status ${pattern.source}`, read, WAIT);
}

/** Runs `change` on the secondary while its instance is stopped. */
async function restartSecondary(change: string): Promise<{ primary: string; secondary: string }> {
  const secondary = await guest.secondary();
  const clone = `${RESOURCE}-clone ${secondary}`;
  await shell(guest, secondary, `pcs resource ban ${clone} --wait; ${change}; pcs resource clear ${clone}`);
  return { primary: guest.other(secondary), secondary };
}

test('an ejected disk and a pending edit show on every node, and a move brings the disk back', async () => {
  const primary = await guest.primary();
  const other = guest.other(primary);
  const inGuest = await openShell(guest.lab);
  await inGuest.run(EJECT_DISK);
  await shell(guest, primary, `echo '<!-- edited -->' >>${domainPath(RESOURCE)}`);
  await awaitStatus(
    other,
    new RegExp(`pending +domain XML \\(applied at the next cold boot on ${primary}\\)`),
  );
  await shell(guest, primary, `sed -i '$d' ${domainPath(RESOURCE)}`);

  await shell(guest, other, await awaitStatus(other, /HAZARD .*ejected.*\n +next step .*?: (pcs [^;]+);/));
  await guest.promotedOn(other);
  await inGuest.run('echo 1 >/sys/bus/pci/rescan');
  const read = async () =>
    (await inGuest.run('dd if=/dev/vda of=/dev/null count=1')).includes('1+0 records in');
  await waitFor('the disk', read, WAIT);
  await inGuest.close();
  await awaitStatus(primary, /^vm1: protected(?![^]*(?:ejected|pending))/);
});

test('a replaced CD-ROM image is named, and its eject restores protection', async () => {
  const { primary, secondary } = await restartSecondary(`echo update >>${ISO}`);
  const { next_step } = await awaitReason(guest, secondary, 'the image in drive hdc differs');
  const [command = ''] = /kemari media [^;]+/.exec(next_step ?? '') ?? [];
  await shell(guest, primary, command.replace('DRIVE', 'hdc'));
  expect(await guest.protected()).toBe(primary);
});

test('another sync key is not blamed on the firewall, and the same key restores protection', async () => {
  const { primary, secondary } = await restartSecondary(`mv ${KEY} ${KEY}.old; kemari keygen`);
  expect((await awaitReason(guest, secondary, 'sync key')).next_step).toContain('the same sync key file');
  await shell(guest, secondary, `mv ${KEY}.old ${KEY}`);
  expect(await guest.protected()).toBe(primary);
});

test('a fencing that Pacemaker has given up is repeated, and a removed node is replaced', async () => {
  const { lab } = guest;
  const lost = await guest.primary();
  const survivor = guest.other(lost);
  await shell(
    guest,
    survivor,
    'pcs property set stonith-max-attempts=1 stonith-action=off stonith-timeout=5s',
  );
  await lab.power.cut(survivor, 'mgmt');
  await lab.power.crash(lost);
  const command = await awaitStatus(
    survivor,
    /next step +repair the fence device, then run (pcs [^,]+), .*--confirm/,
  );
  await lab.power.uncut(survivor, 'mgmt');
  await shell(guest, survivor, command);
  await guest.promotedOn(survivor);

  await removeNode(lab, lost);
  expect((await awaitReason(guest, survivor, 'no node besides')).next_step).toContain('"Add a node"');
  await addNode(lab, 'n3');
  await publishSyncAddress(lab, 'n3');
  await shell(guest, survivor, `pcs resource cleanup ${RESOURCE} node=n3`);
  expect(await guest.protected()).toBe(survivor);
  expect(await guest.coldBoots()).toBe(1);
});
