// The primary's clock is an hour ahead for five seconds. That must not affect a later choice between the copies.
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { ask } from '../../lab/kemari/guest-shell.js';
import { startSite, stopSite } from '../../lab/site.js';
import { DISTANT_BLOCKS_MIB, DistantBlocks } from '../../lab/traffic/distant-blocks.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { awaitReason, follow, shell, startAlone } from '../admin/boot-steps.js';
import { kemari, outputOf, pcsResource } from '../operations/disk-commands.js';
import {
  WAIT,
  enableOn,
  expectAllWrites,
  expectEqualDisks,
  forbidReboots,
  imageHas,
  moveTo,
  snapshotOfDisabled,
  startReplicatedGuest,
  writeAndRecord,
  type RollbackCluster,
} from './rollback-steps.js';

const AN_HOUR_S = 3600;

/** The guest writes during the step, so that both nodes record sync points. */
async function stepClock({ guest }: RollbackCluster): Promise<void> {
  const primary = await guest.protected();
  await guest.lab.setClock(primary, AN_HOUR_S);
  for (let write = 0; write < 10; write += 1) {
    await ask(guest.lab, COUNTER_PORT, 'note 0');
    await sleep(500);
  }
  await guest.lab.setClock(primary, 0);
}

test('a node that boots alone from a snapshot keeps its writes until the operator chooses', async () => {
  const cluster = await startReplicatedGuest({ own_clocks: true });
  const { guest, blocks } = cluster;
  const { lab } = guest;
  await forbidReboots(cluster);
  const [common] = await blocks.read();
  const snapshot = await snapshotOfDisabled(cluster);
  const restored = snapshot.node;
  const absent = guest.other(restored);
  const only_there = await writeAndRecord(cluster);
  await stepClock(cluster);
  await stopSite(lab, 'a power failure');
  await snapshot.restore();
  await startAlone(guest, restored);
  await enableOn(cluster, restored);
  await guest.promotedOn(restored);
  const only_here = await blocks.write();
  const boots = await guest.coldBoots();

  await stopSite(lab, 'a power failure');
  await startSite(lab);
  const advice = await awaitReason(guest, absent, `${restored} has also run the guest without ${absent}`);
  await lab.settled(WAIT.timeout_ms);
  expect(await guest.coldBoots()).toBe(boots);
  expect(await imageHas(cluster, restored, only_here)).toBe(true);
  expect(await imageHas(cluster, absent, only_there)).toBe(true);

  await follow(guest, advice);
  expect(await guest.protected()).toBe(absent);
  await moveTo(cluster, restored);
  expect(await blocks.read()).toEqual([common, only_there, '']);
  await expectEqualDisks(cluster);
});

test('a restored backup boots without a choice, and the range of a later resize is empty', async () => {
  const cluster = await startReplicatedGuest({ own_clocks: true });
  const { guest, primary } = cluster;
  outputOf(await kemari(guest, primary, 'backup', '/srv/backup', '--json'));
  await shell(guest, primary, `kemari resize ${guest.resource} vda ${2 * DISTANT_BLOCKS_MIB}M`);
  const added = new DistantBlocks(guest.lab, DISTANT_BLOCKS_MIB);
  const later = await waitFor('the guest to see the added range', () => added.write(), WAIT);
  await stepClock(cluster);

  await pcsResource(guest, 'disable');
  outputOf(await kemari(guest, primary, 'restore', '/srv/backup', '--json'));
  expect.soft(await imageHas(cluster, primary, later), 'the added range has kept its data').toBe(false);
  await pcsResource(guest, 'enable');
  expect(await guest.protected()).toBe(primary);
  await expectAllWrites(cluster);
  expect(await added.read()).toEqual(['']);
});
