// Tests disks with a volatile write cache. Only flushed data survives a power failure.
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { ProtectedGuest } from '../protected-guest.js';

const PORT = 10_809;
const URI = `nbd://127.0.0.1:${PORT}`;
const IMAGE = '/run/vm1.img';

// Cover both flush paths: the NBD flush command, and the kernel's sync of an image or device.
describe.each([
  { disk_mode: 'replicated', store: '/var/lib/vm1.img', source: PORT },
  { disk_mode: 'shared', store: '/srv/vm1.img', source: IMAGE },
])('disk_mode=$disk_mode on $source', ({ disk_mode, store, source }) => {
  let guest: ProtectedGuest;
  const runCommand = (node: string, line: string) => guest.lab.node(node).run(['bash', '-c', line]);
  const serve = async (node: string): Promise<void> => {
    await runCommand(
      node,
      `until nbdkit --ipaddr 127.0.0.1 --port ${PORT} --pidfile /run/nbdkit.pid --filter=delay --filter=cache file ${store} cache=writeback wdelay=200ms; do sleep 0.1; done`,
    );
    // Expose the export as a file.
    if (source === IMAGE)
      await runCommand(
        node,
        `umount --lazy ${IMAGE} 2>/dev/null; touch ${IMAGE}; setsid nbdfuse ${IMAGE} --tcp 127.0.0.1 ${PORT} </dev/null >/dev/null 2>&1 & until mountpoint --quiet ${IMAGE}; do sleep 0.1; done`,
      );
  };

  beforeAll(async () => {
    guest = await ProtectedGuest.hosts();
    for (const node of guest.lab.nodes) {
      await runCommand(node, `truncate -s 64M ${store}`);
      await serve(node);
    }
  });
  afterAll(() => guest.lab.down());

  test('the test backend loses unflushed writes', async () => {
    const [node = ''] = guest.lab.nodes;
    const read = `head -c 4 ${store}`;
    const put = `yes | head -c 1M >/run/written; ${source === IMAGE ? `dd if=/run/written of=${IMAGE} bs=64k oflag=direct conv=notrunc status=none` : `nbdcopy /run/written ${URI}`}`;
    const flush = source === IMAGE ? `sync --data ${IMAGE}` : `nbdcopy --flush /run/written ${URI}`;
    const fail = 'kill -KILL $(cat /run/nbdkit.pid)';
    await runCommand(node, `${put}; ${fail}`);
    expect(await runCommand(node, read)).toBe('\0\0\0\0');
    await serve(node);
    await runCommand(node, `${put}; ${flush}; ${fail}`);
    expect(await runCommand(node, read)).toBe('y\ny');
    await runCommand(node, `truncate -s 0 ${store}; truncate -s 64M ${store}`);
    await serve(node);
  });

  if (disk_mode === 'replicated') {
    test('a disk hang on the secondary leaves the guest running unprotected', async () => {
      await guest.create({ disk: { source } }, { disk_mode });
      const primary = await guest.protected();
      const verifier = await WriteVerifier.open(guest.lab);
      await verifier.waitForEntries(10);
      const signal = (name: string) =>
        runCommand(guest.other(primary), `kill -${name} $(cat /run/nbdkit.pid)`);
      await signal('STOP');
      await guest.state(primary, ['solo', 'syncing']);
      await verifier.waitForEntries(10);
      await signal('CONT');
      expect(await guest.protected()).toBe(primary);
      await verifier.close();
    });

    test('disk loss on the primary causes a failover and loses no writes', async () => {
      const primary = await guest.protected();
      const verifier = await WriteVerifier.open(guest.lab);
      await verifier.waitForEntries(10);
      await runCommand(primary, 'kill -KILL $(cat /run/nbdkit.pid)');
      await serve(primary);
      await guest.promotedOn(guest.other(primary));
      await verifier.waitForEntries(10);
      expect(await guest.protected()).toBe(guest.other(primary));
      await verifier.close();
    });
  }

  test('every acknowledged write survives simultaneous power loss on both hosts', async () => {
    const { lab } = guest;
    if (disk_mode === 'shared') await guest.create({ disk: { source } }, { disk_mode });
    for (let round = 0; round < 3; round += 1) {
      await guest.protected();
      const verifier = await WriteVerifier.open(lab);
      await verifier.waitForEntries(10);
      await Promise.all(lab.nodes.map((node) => lab.power.off(node)));
      await Promise.all(lab.nodes.map((node) => lab.power.on(node)));
      await Promise.all(lab.nodes.map(serve));
      await guest.protected();
      await Traffic.guestIsUp(lab);
      await verifier.closeAfterOutage();
    }
  });
});
