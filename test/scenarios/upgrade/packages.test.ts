// Updates QEMU, the firmware and the domain XML under a running guest. The tests share one cluster and run in order.
import { beforeAll, expect, test } from 'vitest';
import { domainPath, domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { expectRefusedMove } from '../refused-move.js';
import { IMAGE, createImages, cutPower, rollingUpgrade, underLoad, upgradeNode } from './procedure.js';
import { QEMU, installQemu10, rebuildQemu, updateFirmware } from './updates.js';

const DOMAIN = { disk: { source: IMAGE } };

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await createImages(guest);
  await guest.create(DOMAIN, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

async function pending(node: string): Promise<unknown> {
  const status = await guest.lab.node(node).run(['kemari', 'status', '--json', RESOURCE]);
  return (JSON.parse(status) as Record<string, unknown>)['pending_changes'];
}

/** Reads `file` in the /proc directory of the node's QEMU. */
async function inspectQemu(node: string, command: 'cat' | 'readlink', file: string): Promise<string> {
  const { qemu_pid } = await guest.engine(node);
  return (await guest.lab.node(node).run([command, `/proc/${qemu_pid}/${file}`])).trim();
}

test('a rebuilt QEMU', async () => {
  await underLoad(guest, (settle) =>
    rollingUpgrade(guest, settle, (node) => rebuildQemu(guest.lab, node, 1)),
  );
  expect(await pending(await guest.primary())).toEqual([]);
});

test('a firmware update', async () => {
  await underLoad(guest, (settle) =>
    rollingUpgrade(guest, settle, (node) => updateFirmware(guest.lab, node, 1)),
  );
  for (const node of guest.lab.nodes) expect(await pending(node)).toEqual(['firmware']);
});

test('QEMU and the firmware updated in place on both nodes', async () => {
  const { lab } = guest;
  await underLoad(guest, async (settle) => {
    const primary = await guest.primary();
    const secondary = guest.other(primary);
    for (const node of lab.nodes) {
      await rebuildQemu(lab, node, 2);
      await updateFirmware(lab, node, 2);
    }
    expect(await inspectQemu(secondary, 'readlink', 'exe')).toBe(`${QEMU} (deleted)`);

    // The next initial sync must test and use the same executable.
    await lab.power.cut(secondary, 'sync');
    await guest.state(primary, ['solo'], 90_000);
    await lab.power.uncut(secondary, 'sync');
    await settle();
    expect(await inspectQemu(secondary, 'readlink', 'exe')).toBe(QEMU);

    await lab.node(primary).run(moveCommand(RESOURCE, secondary), { timeout_ms: 120_000 });
    expect(await settle()).toBe(secondary);
    await cutPower(guest);
    expect(await settle()).toBe(primary);
  });
});

test('an edited domain XML stays pending while the guest runs', async () => {
  const { lab } = guest;
  const edited = domainXml({ ...DOMAIN, memory_mib: 320 }).replace(
    '</devices>',
    `<rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
     <interface type='bridge'><mac address='52:54:00:6b:01:01'/><source bridge='br0'/><model type='virtio'/></interface>
     </devices>`,
  );
  await underLoad(guest, async (settle) => {
    await writeDomain(lab, RESOURCE, edited);
    expect(await pending(await guest.primary())).toContain('domain XML');
    await rollingUpgrade(guest, settle, () => Promise.resolve());
  });
  for (const node of lab.nodes) {
    expect(await pending(node)).toEqual(expect.arrayContaining(['memory', 'interfaces', 'devices']));
    expect(await inspectQemu(node, 'cat', 'cmdline')).toContain('-m\x00256M');
  }
  expect(await lab.node('n1').run(['kemari', 'status', RESOURCE])).toMatch(/pending +memory, /);
});

test('a cold boot applies the edited domain XML', async () => {
  const { lab } = guest;
  await lab.node('n1').run(['pcs', 'resource', 'disable', RESOURCE, '--wait'], { timeout_ms: 180_000 });
  await lab.node('n1').run(['pcs', 'resource', 'enable', RESOURCE]);
  await guest.protected();
  for (const node of lab.nodes) {
    expect(await pending(node)).toEqual([]);
    expect(await inspectQemu(node, 'cat', 'cmdline')).toContain('-m\x00320M');
  }
});

test('a node without a back end for the running guest refuses by name, and a move to it fails', async () => {
  const { lab } = guest;
  await underLoad(guest, async () => {
    const primary = await guest.primary();
    const secondary = guest.other(primary);
    const editXml = (script: string) => () =>
      lab.node(secondary).run(['sed', '-i', script, domainPath(RESOURCE)]);
    await upgradeNode(
      guest,
      secondary,
      editXml('s/52:54:00:6b:01:01.*<\\/interface>/&-->/; s/<interface.*6b:01:01/<!--&/'),
    );
    await waitFor(
      'the refusal',
      async () =>
        (await guest.engine(primary)).last_error?.includes('lacks the interface "52:54:00:6b:01:01"'),
      { timeout_ms: 90_000 },
    );
    await expectRefusedMove(guest, primary, secondary);
    expect(await lab.node(primary).run(['kemari', 'status', RESOURCE])).toMatch(
      /NOT PROTECTED[^]*reason .*lacks the interface/,
    );
    await upgradeNode(guest, secondary, editXml('s/<!--//; s/-->//'));
  });
});

test('QEMU 7.2 to 10, with a power cut in each direction while the versions are mixed', async () => {
  const update = (node: string) => installQemu10(guest.lab, node);
  const runsQemu10 = async (node: string) => (await inspectQemu(node, 'cat', 'cmdline')).includes('trixie');
  await underLoad(guest, async (settle) => {
    const primary = await guest.primary();
    const secondary = guest.other(primary);
    await upgradeNode(guest, secondary, update);
    await settle();
    expect([await runsQemu10(primary), await runsQemu10(secondary)]).toEqual([false, true]);
    await cutPower(guest);
    expect(await settle()).toBe(secondary);
    await cutPower(guest);
    expect(await settle()).toBe(primary);
    await upgradeNode(guest, primary, update);
    expect(await settle()).toBe(secondary);
    expect([await runsQemu10(primary), await runsQemu10(secondary)]).toEqual([true, true]);
  });
});
