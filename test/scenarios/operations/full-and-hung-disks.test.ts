// One disk of an unprotected guest is full while another hangs. The hang decides whether a stop needs fencing.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { SLOW, pcsResource } from './disk-commands.js';

const [FULL, HUNG] = [10_809, 10_810];
const SHELL_PORT = 7001;

let guest: ProtectedGuest;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line]);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  for (const node of lab.nodes) {
    for (const port of [FULL, HUNG]) {
      const server = `nbdkit --ipaddr 127.0.0.1 --port ${port} --pidfile /run/${port}.pid --filter=error`;
      const errors = `error-pwrite=ENOSPC error-pwrite-rate=100% error-pwrite-file=/run/${port}.full`;
      await shell(node, `truncate -s 16M /srv/${port}.img; ${server} file /srv/${port}.img ${errors}`);
    }
  }
  const xml = domainXml({ disk: { source: FULL } })
    .replace(/<disk.*<\/disk>/s, (disk) => disk + disk.replace(`${FULL}`, `${HUNG}`).replace('vda', 'vdb'))
    .replace('</cmdline>', ' kemari.shell=1</cmdline>');
  await writeDomain(lab, RESOURCE, xml);
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'shared' }));
});
useProtectedGuest(() => guest);

test('a full disk does not hide a hung one', async () => {
  const primary = await guest.primary();
  await Traffic.guestIsUp(guest.lab);
  await pcsResource(guest, 'ban', guest.other(primary));
  await guest.state(primary, ['solo']);
  const write = (disk: string) =>
    ask(
      guest.lab,
      SHELL_PORT,
      `/bin/busybox dd if=/dev/urandom of=/dev/${disk} count=8 conv=fsync 2>/dev/null & echo started`,
    );
  const status = () => guest.engine(primary);

  await shell(primary, `touch /run/${FULL}.full`);
  await write('vda');
  await waitFor('the full disk', async () => (await status()).disks_refuse, SLOW);
  await shell(primary, `kill -STOP $(cat /run/${HUNG}.pid)`);
  await write('vdb');
  await waitFor('the hung disk', async () => !(await status()).disks_refuse, SLOW);
  expect((await status()).disks_wait_ms).toBeGreaterThanOrEqual(1000);
  await shell(primary, `kill -CONT $(cat /run/${HUNG}.pid)`);
  await waitFor('the full disk again', async () => (await status()).disks_refuse, SLOW);
  await shell(primary, `rm /run/${FULL}.full`);
  await waitFor('both disks to recover', async () => (await status()).disks_wait_ms === 0, SLOW);
});
