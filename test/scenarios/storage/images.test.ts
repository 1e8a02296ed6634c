// Tests shared and replicated qcow2 images.
import { execa } from 'execa';
import { beforeAll, describe, test } from 'vitest';
import { WriteVerifier, VERIFIER_DISK_SIZE } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';
import { useProtectedGuest } from '../hooks.js';

const WAIT = { timeout_ms: 90_000 };

describe.each([
  ['shared', '/srv/vm1.qcow2'],
  ['replicated', '/var/lib/vm1.qcow2'],
])('disk_mode=%s', (disk_mode, image) => {
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await ProtectedGuest.hosts();
    const [first = '', ...others] = guest.lab.nodes;
    for (const node of disk_mode === 'shared' ? [first] : [first, ...others])
      await guest.lab.node(node).run(['qemu-img', 'create', '-q', '-f', 'qcow2', image, VERIFIER_DISK_SIZE]);
    await guest.create({ disk: { source: image, format: 'qcow2' } }, { disk_mode });
  });
  useProtectedGuest(() => guest);

  test('both hosts see the same image contents after each has failed', async () => {
    const { lab } = guest;
    const verifier = await WriteVerifier.open(lab);
    for (const primary of [await guest.primary(), guest.other(await guest.primary())]) {
      await verifier.waitForEntries(50);
      await lab.power.crash(primary);
      await guest.promotedOn(guest.other(primary), WAIT.timeout_ms);
      await verifier.waitForEntries(50);
      await waitFor(`power on ${primary}`, () => lab.power.isOn(primary), WAIT);
      await guest.protected();
    }
    await verifier.close();
    const images = lab.nodes.map((node) => lab.onDisk(node, image));
    await waitFor('equal images', async () => await areEqual(images), WAIT);
  });
});

async function areEqual(images: readonly string[]): Promise<boolean> {
  const { exitCode } = await execa('qemu-img', ['compare', '--force-share', ...images], { reject: false });
  return exitCode === 0;
}
