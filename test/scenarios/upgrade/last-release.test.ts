// The upgrade from the last release, of a VM that was created with the README's command. The gate runs this test.
import { expect, test } from 'vitest';
import { createCommand } from '../../lab/kemari/resource.js';
import { RESOURCE } from '../protected-guest.js';
import { cutPower, underLoad, upgradeNode } from './procedure.js';
import { install, startPrevious } from './releases.js';

test('a rolling upgrade from 0.4.0, with a power cut in each direction while the releases are mixed', async (context) => {
  const command = createCommand(RESOURCE, { disk_mode: 'replicated' });
  const guest = await startPrevious(context, '0.4.0', undefined, command);
  await underLoad(guest, async (settle) => {
    const older = await guest.primary();
    const newer = guest.other(older);
    await upgradeNode(guest, newer, (node) => install(guest, node));
    await settle();
    for (const survivor of [newer, older]) {
      await cutPower(guest);
      expect(await settle()).toBe(survivor);
    }
    await upgradeNode(guest, older, (node) => install(guest, node));
    expect(await settle()).toBe(newer);
  });
  expect(await guest.coldBoots()).toBe(1);
});
