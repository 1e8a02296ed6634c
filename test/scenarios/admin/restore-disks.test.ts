// Restores an old backup into a VM that has gained a replicated disk.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { useProtectedGuest } from '../hooks.js';
import { expectRefusal, kemari, outputOf, pcsResource } from '../operations/disk-commands.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { outputPattern } from '../tutorial/transcript.js';
import { awaitService, shell } from './boot-steps.js';
import { stepsOf } from './manual-steps.js';

const SHELL_PORT = 7001;
const VDA = '/var/lib/vda.img';
const VDB = '/var/lib/vdb.img';
const ONE_DISK = domainXml({ disk: { source: VDA } }).replace('</cmdline>', ' kemari.shell=1$&');
const TWO_DISKS = ONE_DISK.replace(/<disk .*<\/disk>/s, (disk) => disk + disk.replaceAll('vda', 'vdb'));

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  for (const node of guest.lab.nodes) await shell(guest, node, `truncate -s 16M ${VDA} ${VDB}`);
  await writeDomain(guest.lab, RESOURCE, ONE_DISK);
  await guest.lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
});
useProtectedGuest(() => guest);

async function write(disk: string, text: string): Promise<void> {
  await awaitService(guest);
  const line = `echo ${text} | busybox dd of=/dev/${disk} conv=fsync 2>/dev/null && echo written`;
  expect(await ask(guest.lab, SHELL_PORT, line)).toBe('written');
}

function contents(image: string): Promise<string[]> {
  return Promise.all(guest.lab.nodes.map((node) => shell(guest, node, `head -n 1 ${image}`)));
}

test('a restore of one disk keeps the newest data of the other, even after an interruption', async () => {
  await write('vda', 'monday');
  outputOf(await kemari(guest, await guest.primary(), 'backup', '/srv/monday', '--json'));
  await pcsResource(guest, 'disable');
  await writeDomain(guest.lab, RESOURCE, TWO_DISKS);
  await pcsResource(guest, 'enable');
  await guest.protected();
  await write('vdb', 'tuesday');
  outputOf(await kemari(guest, await guest.primary(), 'backup', '/srv/tuesday', '--json'));
  await pcsResource(guest, 'ban', 'n2');
  await write('vda', 'wednesday');
  await write('vdb', 'wednesday');
  await pcsResource(guest, 'disable');
  await shell(guest, 'n1', 'pcs resource clear vm1-clone');
  expect(await contents(VDB)).toEqual(['wednesday', 'tuesday']);

  const steps = stepsOf('docs/reference/restore.md', 'Select disks');
  expectRefusal(await kemari(guest, 'n1', 'restore', '/srv/monday'), `run: ${steps[1]?.command}`);
  expectRefusal(
    await kemari(guest, 'n2', 'restore', '/srv/monday', '--disk', 'vda'),
    'run the command on n1',
  );

  await shell(guest, 'n1', `mount --bind -o ro ${VDA} ${VDA}`);
  expectRefusal(await kemari(guest, 'n1', 'restore', '/srv/monday', '--disk', 'vda'), 'restore failed');
  await shell(guest, 'n1', `umount ${VDA}`);
  expectRefusal(await kemari(guest, 'n1', 'restore', '/srv/tuesday', '--disk', 'vdb'), 'add --disk vda');
  expectRefusal(
    await kemari(guest, 'n2', 'restore', '/srv/tuesday', '--disk', 'vdb'),
    'run the command on n1',
  );

  for (const step of steps)
    expect(await shell(guest, step.prompt, step.command)).toMatch(outputPattern(step));
  expect(await guest.protected()).toBe('n1');
  expect(await contents(VDA)).toEqual(['monday', 'monday']);
  expect(await contents(VDB)).toEqual(['wednesday', 'wednesday']);
});
