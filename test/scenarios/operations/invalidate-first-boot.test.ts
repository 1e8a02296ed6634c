// Follows "Local disks without disk_mode" in docs/troubleshooting.md: the guest has booted from the wrong node's disk.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { SLOW, kemari, outputOf, pcsResource } from './disk-commands.js';

const IMAGE = '/var/lib/vm1.img';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  return () => guest.lab.down();
});

test('invalidate lets the data of the node that never ran the guest win', async () => {
  const { lab } = guest;
  for (const node of lab.nodes)
    await lab.node(node).run(['bash', '-c', `printf ${node} >${IMAGE}; truncate -s 16M ${IMAGE}`]);
  await writeDomain(lab, RESOURCE, domainXml({ disk: { source: IMAGE } }));
  await lab.node('n1').run(createCommand(RESOURCE));
  const wrong = await waitFor('the first boot', () => guest.primary(), SLOW);
  const right = guest.other(wrong);

  await pcsResource(guest, 'ban', wrong);
  await lab.node(right).run(['pcs', 'resource', 'update', RESOURCE, 'disk_mode=replicated']);
  await lab.settled(SLOW.timeout_ms);
  expect(outputOf(await kemari(guest, wrong, 'invalidate', '--force', '--json'))).toMatchObject({
    source: right,
  });
  await pcsResource(guest, 'clear', wrong);
  expect(await guest.protected()).toBe(right);
  for (const node of lab.nodes) expect(await lab.node(node).run(['head', '-c2', IMAGE])).toBe(right);
});
