// `kemari disarm` for a replica that is older than the guest's shared disk.
import { beforeAll, expect, test } from 'vitest';
import { Site, WAIT } from '../../chaos/differential/site.js';
import { FENCE_DELAY } from '../../chaos/pending-fencing.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { RESOURCE } from '../protected-guest.js';

let site: Site;
beforeAll(async () => {
  site = await Site.up('two nodes with a device', 'tuned', 'shared');
  await site.ready();
});
useProtectedGuest(() => site.guest);

test('disarm never resumes the replica, and its remedy boots the guest with every write', async () => {
  const { guest, lab } = site;
  const { primary, secondary } = await guest.armed();
  const disarm = (...options: string[]) => lab.exec(secondary, ['kemari', 'disarm', RESOURCE, ...options]);
  expect((await disarm('--cold-boot')).exit_code).toBe(1);
  const verifier = await WriteVerifier.open(lab, 'file', { pause_s: 0.02 });
  // The primary must not succeed in fencing the secondary, however long the writes take.
  await lab.node(primary).run(['tee', FENCE_DELAY], { input: '600' });
  await lab.power.hang(secondary);
  await guest.state(primary, ['solo']);
  await verifier.waitForEntries(20);
  await verifier.close();
  await lab.power.crash(primary);
  await lab.power.unhang(secondary);
  const isFenced = async () =>
    (await lab.events()).some(({ event, node }) => event === 'off' && node === primary);
  await waitFor('the fencing', isFenced, WAIT);
  await lab.power.off(primary);
  const resumed = await guest.hotPromotions();

  for (const options of [['--force'], []])
    expect(await disarm(...options)).toMatchObject({
      exit_code: 1,
      stderr: expect.stringContaining(`kemari disarm ${RESOURCE} --cold-boot`) as string,
    });
  // The waiting replica does not occupy Pacemaker.
  await lab.idle(secondary);
  expect((await guest.engine(secondary)).state).toBe('in-sync');
  expect(await disarm('--cold-boot')).toMatchObject({ exit_code: 0 });
  await waitFor('the boot', async () => (await guest.coldBoots()) === 2, WAIT);
  const reader = await WriteVerifier.open(lab);
  expect(reader.entries).toBeGreaterThanOrEqual(verifier.entries);
  await reader.close();
  await lab.power.on(primary);
  await site.ready();
  expect([await guest.primary(), await guest.hotPromotions()]).toEqual([secondary, resumed]);
});
