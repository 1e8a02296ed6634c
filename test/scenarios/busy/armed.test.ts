// Tuned clusters with a witness and a fence device that takes 10 s, while another action lasts.
import { beforeAll, describe, expect, test } from 'vitest';
import { Site } from '../../chaos/differential/site.js';
import { poweredOff } from '../../chaos/pending-fencing.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { hasJournal } from '../../lab/kemari/journal.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { duringSlowAction } from '../../lab/slow-action.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import { continuesOn, convergesOn, fenceRequests, fencings, withDcOn } from './steps.js';

const WAIT = { timeout_ms: 60_000, interval_ms: 250 };

/** Adds a VM that is protected on the same nodes as the first. */
async function addVm(site: Site, number: number, xml: string, primary: string): Promise<ProtectedGuest> {
  const other = new ProtectedGuest(site.lab, number);
  await writeDomain(site.lab, other.resource, xml);
  await site.run(...createCommand(other.resource));
  if ((await other.protected()) !== primary) {
    await site.run('pcs', 'resource', 'move', `${other.resource}-clone`, primary, '--promoted');
    await other.protected();
  }
  return other;
}

describe('two nodes with replicated disks', () => {
  let site: Site;
  beforeAll(async () => {
    site = await Site.up('two nodes with a device', 'tuned', 'replicated');
  });
  useProtectedGuest(() => site.guest);

  test('two VMs fail over with one fencing while a third shuts down slowly', async () => {
    const { guest, lab } = site;
    const { primary, secondary } = await withDcOn(guest, 'secondary');
    const unarmed = await addVm(site, 2, domainXml({ number: 2, memory_mib: 128 }), primary);
    // Without ACPI, the guest does not notice the power button. A stop that follows a demote finds it on the secondary.
    const deaf = domainXml({ number: 3, memory_mib: 128 }).replace('console=', 'acpi=off $&');
    const stopping = await addVm(site, 3, deaf, primary);
    await site.ready();
    const traffic = await startTraffic(guest);
    const [fenced, requests] = [await fencings(guest), await fenceRequests(guest, secondary)];
    await site.run('pcs', 'resource', 'disable', stopping.resource);
    const isShuttingDown = async () => (await stopping.supervisorLogs()).includes('requested guest shutdown');
    await waitFor('the shutdown', isShuttingDown, WAIT);

    await lab.power.crash(primary);
    await continuesOn(guest, secondary, traffic);
    expect(await fencings(guest)).toBe(fenced);
    await unarmed.state(secondary, ['solo']);
    expect(await fenceRequests(guest, secondary)).toBe(requests + 1);
    // This fails unless the third guest is still shutting down.
    await lab.node(secondary).run(['pkill', '-KILL', '-f', `^/usr/bin/qemu.*guest=${stopping.resource}`]);
    await convergesOn(guest, secondary);
    await convergesOn(unarmed, secondary);
    expect(await fencings(guest)).toBe(fenced + 1);
  });
});

describe('three nodes with a shared disk', () => {
  let site: Site;
  beforeAll(async () => {
    site = await Site.up('three nodes', 'tuned', 'shared');
    await site.run('kemari', 'tune', '--apply', '--failover-journal');
    await site.run('pcs', 'resource', 'meta', 'vm1-clone', 'clone-max=2');
  });
  useProtectedGuest(() => site.guest);

  test.for(['secondary', 'primary'] as const)(
    'the guest resumes on its journal and merges it after the fencing, with the DC on the %s or on the spare node',
    async (dc) => {
      const { guest, lab } = site;
      await site.ready();
      const { primary, secondary } = await withDcOn(guest, dc);
      await site.ready();
      const [traffic, fenced] = [await startTraffic(guest), await fencings(guest)];
      await duringSlowAction(lab, secondary, async () => {
        const cut_ms = Date.now();
        await lab.power.crash(primary);
        await continuesOn(guest, secondary, traffic);
        expect([await fencings(guest), hasJournal(lab, secondary, guest.resource)]).toEqual([fenced, true]);
        await poweredOff({ guest }, cut_ms, [primary]);
        await waitFor('the merge', () => !hasJournal(lab, secondary, guest.resource), WAIT);
      });
      await convergesOn(guest, secondary);
    },
  );
});
