// The upgrade from the last release, of a VM that the README's commands have created and tuned. The gate runs this test.
import { expect, test } from 'vitest';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { setUpWitnesses } from '../../lab/kemari/witness.js';
import { startPcsd } from '../../lab/pcsd.js';
import { duringSlowAction } from '../../lab/slow-action.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { kemari, outputOf } from '../operations/disk-commands.js';
import { installRemoteShell, verifyFrom } from '../operations/remote-shell.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { FileCopies } from './file-copies.js';
import { IMAGE, underLoad, upgradeNode } from './procedure.js';
import { expectEngine, failOverTo, install, startLastRelease } from './releases.js';
import { ResyncDetector } from './resync-detector.js';

// Beside another test cluster, the steps take ten minutes.
test('a rolling upgrade from the last release of a guest that copies files, with a move and a power cut in each direction while the releases are mixed, and without a full resync', async (context) => {
  const guest = await startLastRelease(
    context,
    () => ProtectedGuest.hosts({ default_timers: true, qdevice: true, fence_duration_s: 10 }),
    createCommand(RESOURCE, { disk_mode: 'replicated' }),
  );
  const { lab } = guest;
  const tune = (node: string) => lab.node(node).run(['kemari', 'tune', '--apply'], { timeout_ms: 120_000 });
  const expectEqualRam = async (node: string) => {
    expect(outputOf(await kemari(guest, node, 'verify', '--memory', '--json'))).toMatchObject({
      equal: true,
    });
  };
  await setUpWitnesses(lab);
  await startPcsd(lab);
  await underLoad(guest, async (settleRequests) => {
    await tune('n1');
    const copies = await FileCopies.start(lab);
    const settle = async () => {
      const primary = await settleRequests();
      await copies.expectProgress();
      return primary;
    };
    // The pool exceeds the delta cache. See test/guests/small/pool.h.
    expect(await ask(lab, COUNTER_PORT, 'pool 96')).toBe('pool 96');
    expect(await ask(lab, COUNTER_PORT, 'mix 96 4000')).toMatch(/^mix \d/);
    const { primary: older, secondary: newer } = await guest.armed();
    const detector = await ResyncDetector.start(lab, IMAGE);
    await upgradeNode(guest, newer, (node) => install(guest, node));
    await settle();
    await detector.expectNoFullResync('the upgrade of the secondary');
    for (const target of [newer, older]) {
      await lab.node(target).run(moveCommand(RESOURCE, target));
      expect(await settle()).toBe(target);
      await detector.expectNoFullResync(`the move to ${target}`);
    }
    await tune(newer);
    await guest.armed();
    await duringSlowAction(lab, newer, async () => {
      await lab.power.crash(older);
      await guest.state(newer, ['solo'], 45_000);
      await copies.expectProgress();
    });
    await guest.promotedOn(newer);
    expect(await settle()).toBe(newer);
    await expectEngine(guest, newer, 'current');
    await expectEqualRam(newer);
    await failOverTo(guest, settle, older, 'last release');
    await detector.expectNoFullResync('a power cut');
    await upgradeNode(guest, older, (node) => install(guest, node));
    await settle();
    expect(await guest.armed()).toMatchObject({ primary: newer });
    await detector.expectNoFullResync('the upgrade of the second node');
    await detector.stop();
    await expectEqualRam(newer);
    expect(await ask(lab, COUNTER_PORT, 'verify')).toBe('verify 1');
    await copies.stop();
    await installRemoteShell(guest);
    expect(outputOf(await verifyFrom(guest, newer, '--json'))).toMatchObject({ equal: true });
  });
  expect(await guest.coldBoots()).toBe(1);
}, 1_200_000);
