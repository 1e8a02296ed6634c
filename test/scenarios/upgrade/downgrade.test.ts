// An earlier release works with the files that the current release has left, and the reverse.
import { expect, test } from 'vitest';
import { createCommand } from '../../lab/kemari/resource.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { RESOURCE } from '../protected-guest.js';
import { IMAGE, rollingUpgrade, underLoad } from './procedure.js';
import { downgrade, engineRelease, install, startPrevious } from './releases.js';

const COMMAND = createCommand(RESOURCE, { disk_mode: 'replicated' });

test('a rolling downgrade to 0.4.0 keeps the guest running and protected', async (context) => {
  const guest = await startPrevious(context, '0.4.0', undefined, COMMAND);
  await underLoad(guest, async (settle) => {
    await rollingUpgrade(guest, settle, (node) => install(guest, node));
    await rollingUpgrade(guest, settle, (node) => downgrade(guest, node, '0.4.0'));
    for (const node of guest.lab.nodes) expect(await engineRelease(guest, node)).toBe('0.4.0');
  });
  expect(await guest.coldBoots()).toBe(1);
});

test('the guest boots from a disk that was replaced and used during a downgrade to 0.3.0', async (context) => {
  const guest = await startPrevious(context, '0.3.0', undefined, COMMAND);
  const { lab } = guest;
  const pcs = (verb: string) =>
    lab.node('n1').run(['pcs', 'resource', verb, `${RESOURCE}-clone`, '--wait'], { timeout_ms: 120_000 });
  const installAll = () => Promise.all(lab.nodes.map((node) => install(guest, node)));
  const shutDown = async () => {
    await Traffic.guestIsUp(lab);
    await pcs('disable');
  };
  await shutDown();
  await installAll();
  await pcs('enable');
  await guest.protected();
  await Traffic.guestIsUp(lab);
  const verifier = await WriteVerifier.open(lab);
  await verifier.waitForEntries(5);
  await verifier.close();

  await shutDown();
  // The shutdown can include a switchover.
  const state = await lab.node('n1').run(['cat', `/var/lib/kemari/${RESOURCE}/state.json`]);
  const { owner } = JSON.parse(state) as { owner: string };
  for (const node of lab.nodes) await downgrade(guest, node, '0.3.0');
  await lab.node(owner).run(['sh', '-c', 'cp "$0" "$0.new" && mv "$0.new" "$0"', IMAGE]);
  await pcs('enable');
  await guest.promotedOn(owner);

  await shutDown();
  await installAll();
  await pcs('enable');
  await guest.promotedOn(owner);
  expect(await guest.coldBoots()).toBe(4);
});
