// Two protected VMs in opposite directions on the same two hosts: each host runs one and keeps the other's replica.
import { existsSync } from 'node:fs';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';
import { useProtectedGuest, startTraffic } from '../hooks.js';

let first: ProtectedGuest;
let second: ProtectedGuest;
beforeAll(async () => {
  first = await ProtectedGuest.hosts();
  const { lab } = first;
  second = new ProtectedGuest(lab, 2);
  await first.create();
  await writeDomain(lab, 'vm2', domainXml({ number: 2 }));
  await lab.node('n1').run(createCommand('vm2'));
  await second.protected();
});
useProtectedGuest(() => first);

/** Places the first guest on `left` and the second on `right`, and waits until both are protected. */
async function opposite(left: string, right: string): Promise<void> {
  for (const [guest, node] of [
    [first, left],
    [second, right],
  ] as const)
    if ((await guest.protected()) !== node) await first.lab.node(node).run(moveCommand(guest.resource, node));
  expect(await first.protected()).toBe(left);
  expect(await second.protected()).toBe(right);
}

test.runIf(existsSync('/proc/self/autogroup'))(
  "concurrent actions raise the CPU share of Pacemaker's executor",
  async () => {
    const node = first.lab.node('n1');
    // The monitors of the two VMs overlap with the long actions of this resource.
    await node.run(['pcs', 'resource', 'create', 'slow', 'ocf:pacemaker:Dummy', 'op_sleep=12', 'clone']);
    onTestFinished(async () => {
      await node.run(['pcs', 'resource', 'delete', 'slow'], { timeout_ms: 120_000 });
    });
    const command = ['sh', '-c', 'cat /proc/$(pidof -s pacemaker-execd)/autogroup'];
    await expect.poll(() => node.run(command), { timeout: 60_000 }).toMatch(/nice -\d/);
  },
);

test('both guests survive a host failure and are protected again', async () => {
  const { lab } = first;
  await opposite('n1', 'n2');
  const traffics = [await startTraffic(first), await startTraffic(second)];
  const answered = (count: number) => Promise.all(traffics.map((traffic) => traffic.answered(count)));
  // One guest loses its host, the other its replica.
  await lab.power.crash('n1');
  await first.promotedOn('n2');
  await waitFor('power on n1', () => lab.power.isOn('n1'), { timeout_ms: 60_000 });
  expect(await first.protected()).toBe('n2');
  expect(await second.protected()).toBe('n2');
  await answered(50);
  // Restore the placement, then reverse it.
  await opposite('n1', 'n2');
  await answered(50);
  await opposite('n2', 'n1');
  await answered(50);
});

/** Returns the number of power button events and the supervisor logs. */
async function shutdownEvidence(guest: ProtectedGuest): Promise<{ buttons: number; log: string }> {
  const console = `/var/log/kemari/${guest.resource}.console`;
  const { lab } = guest;
  const consoles = await Promise.all(lab.nodes.map((name) => lab.node(name).run(['cat', console])));
  return { buttons: consoles.join('').split('POWER BUTTON').length - 1, log: await guest.supervisorLogs() };
}

test('stopping the cluster on both hosts shuts both guests down gracefully', async () => {
  const { lab } = first;
  expect((await shutdownEvidence(first)).buttons + (await shutdownEvidence(second)).buttons).toBe(0);
  // systemd stops the service with SIGTERM.
  await Promise.all(
    lab.nodes.map((name) => lab.node(name).run(['bash', '-c', 'kill -TERM $(pidof pacemakerd)'])),
  );
  for (const name of lab.nodes)
    await waitFor(
      `Pacemaker to exit on ${name}`,
      async () => (await lab.exec(name, ['pidof', 'pacemakerd', 'kemari', 'kemari-engine'])).stdout === '',
      { timeout_ms: 180_000 },
    );
  for (const guest of [first, second]) {
    const { buttons, log } = await shutdownEvidence(guest);
    expect(buttons).toBe(1);
    expect(log).toContain('"the guest has powered itself off"');
    expect(log).not.toContain('forcing power off');
  }
});
