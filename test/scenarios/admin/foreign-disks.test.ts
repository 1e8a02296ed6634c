// A resync must leave unknown data untouched, and must still accept every real copy.
import { beforeAll, expect, test } from 'vitest';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { SLOW, expectRefusal, kemari, outputOf, pcsResource } from '../operations/disk-commands.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const IMAGE = '/var/lib/vm1.img';
const OTHER = '/var/lib/other.img';
const XML = `/etc/kemari/${RESOURCE}.xml`;

let guest: ProtectedGuest;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-ec', line], SLOW);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  for (const node of guest.lab.nodes) await shell(node, `truncate -s ${VERIFIER_DISK_SIZE} ${IMAGE}`);
  await guest.create({ disk: { source: IMAGE } }, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

async function whileStopped(node: string, line: string): Promise<void> {
  await pcsResource(guest, 'ban', node);
  await shell(node, line);
  await pcsResource(guest, 'clear', node);
}

/** Waits until both nodes and the log of `node` name the disk and the command. */
async function awaitRefusal(node: string, image: string): Promise<void> {
  const message = new RegExp(`vda \\(${image}\\).*run on ${node}: kemari invalidate ${RESOURCE}`);
  for (const asked of guest.lab.nodes) {
    const status = async () => (await guest.lab.exec(asked, ['kemari', 'status', RESOURCE])).stdout;
    await waitFor(`the refusal on ${asked}`, async () => message.test(await status()), {
      timeout_ms: 60_000,
    });
  }
  expect(await shell(node, `cat /var/log/kemari/${RESOURCE}.engine.log`)).toMatch(message);
}

test('another image is overwritten only after kemari invalidate', async () => {
  const primary = await guest.primary();
  const node = guest.other(primary);
  const promotions = await guest.promotions();
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await shell(node, `printf precious >${OTHER}; truncate -s ${VERIFIER_DISK_SIZE} ${OTHER}`);
  const describe = (image: string) => shell(node, `head -c 8 ${image}; stat -c ' %b %y' ${image}`);
  const before = await describe(OTHER);

  await whileStopped(node, `sed -i.good s,${IMAGE},${OTHER}, ${XML}`);
  await awaitRefusal(node, OTHER);
  await verifier.waitForEntries(20);
  await whileStopped(node, `mv ${XML}.good ${XML}`);
  expect(await guest.protected(), 'the real copy is recognized again').toBe(primary);
  expect(await describe(OTHER)).toBe(before);

  await whileStopped(node, `mv ${OTHER} ${IMAGE}`);
  await awaitRefusal(node, IMAGE);
  expect(await describe(IMAGE)).toBe(before);
  expect(outputOf(await kemari(guest, node, 'invalidate', '--json'))).toMatchObject({ disks: ['vda'] });
  expect(await guest.protected()).toBe(primary);
  await verifier.waitForEntries(20);
  await verifier.close();
  expect(await guest.promotions(), 'the guest has kept running').toBe(promotions);
});

test('invalidate --force keeps the last copy, and grown disks need no command', async () => {
  const primary = await guest.primary();
  const other = guest.other(primary);
  await pcsResource(guest, 'disable');
  await shell(primary, `mv ${IMAGE} ${OTHER}; truncate -s ${VERIFIER_DISK_SIZE} ${IMAGE}`);
  expectRefusal(await kemari(guest, other, 'invalidate', '--force'), `a disk on ${primary} is blank`);
  await shell(primary, `mv ${OTHER} ${IMAGE}`);

  for (const node of guest.lab.nodes) await shell(node, `truncate -s +16M ${IMAGE}`);
  await pcsResource(guest, 'enable');
  await guest.protected();
});
