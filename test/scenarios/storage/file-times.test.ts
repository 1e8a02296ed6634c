// The file times in a state directory must not affect the choice between the copies.
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { startSite, stopSite } from '../../lab/site.js';
import { pcsResource } from '../operations/disk-commands.js';
import { STATE_DIR, WAIT, startReplicatedGuest, writeAndRecord } from './rollback-steps.js';

/** usage: DIRECTORY */
const REPLACE_WITH_COPY = 'cp -r "$0" "$0.copy"; rm -r "$0"; mv "$0.copy" "$0"';

test('the guest boots after the state directory of a former secondary was copied with cp -r', async () => {
  const cluster = await startReplicatedGuest({ nodes: 3 });
  const { guest, blocks, secondary: spare } = cluster;
  const { lab } = guest;
  await pcsResource(guest, 'ban', spare);
  await guest.protected();
  await pcsResource(guest, 'clear', spare);
  await writeAndRecord(cluster);
  expect(await guest.secondary()).not.toBe(spare);

  await stopSite(lab, 'a power failure');
  await execa('bash', ['-ec', REPLACE_WITH_COPY, lab.onDisk(spare, STATE_DIR)]);
  await startSite(lab);
  const primary = await guest.protected();
  expect(primary).not.toBe(spare);
  await lab.node(primary).run(['kemari', 'status', '--wait', '--check'], WAIT);
  await blocks.check();
  expect(await guest.coldBoots()).toBe(2);
});
