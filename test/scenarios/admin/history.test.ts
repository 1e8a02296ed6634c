// What `kemari history`, status and the metrics tell after the cluster has healed.
import { beforeAll, expect, test } from 'vitest';
import type { EventJson } from '../../../src/history/event-json.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { Traffic } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { pcsResource } from '../operations/disk-commands.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const SHELL_PORT = 7001;
const WAIT = { timeout_ms: 120_000, interval_ms: 1000 };

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ default_timers: true, fence_duration_s: 10 });
  const disk = { source: '/var/lib/vm1.img' };
  for (const node of guest.lab.nodes) await guest.lab.node(node).run(['truncate', '-s', '16M', disk.source]);
  const xml = domainXml({ memory_mib: 128, disk }).replace('</cmdline>', ' kemari.shell=1</cmdline>');
  await writeDomain(guest.lab, RESOURCE, xml);
  await guest.lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
});
useProtectedGuest(() => guest);

const kemari = (node: string, ...words: string[]) => guest.lab.node(node).run(['kemari', ...words], WAIT);
const eventsOn = async (node: string) => JSON.parse(await kemari(node, 'history', '--json')) as EventJson[];

/** Waits until both nodes show the same events, with `count` of this kind and no period that lasts. */
function history(kind: EventJson['kind'], count: number): Promise<EventJson[]> {
  const read = async () => {
    const [events, other] = [await eventsOn('n1'), await eventsOn('n2')];
    expect(other).toEqual(events);
    expect(events.filter((event) => event.kind === kind)).toHaveLength(count);
    expect(events.filter(({ end_ms }) => end_ms === null)).toEqual([]);
    return events;
  };
  return waitFor(`${count} events of the kind ${kind}`, read, WAIT);
}

test("both nodes show a healed power failure, with a gap within 20% of the client's", async () => {
  const primary = await guest.primary();
  const survivor = guest.other(primary);
  const traffic = await startTraffic(guest);
  const cut_ms = Date.now();
  await guest.lab.power.crash(primary);
  await guest.promotedOn(survivor, WAIT.timeout_ms);
  await traffic.answered(50);
  const client_ms = traffic.answers.longestGap_ms(cut_ms, Date.now());
  await guest.protected();

  const [first, , failover, unprotected] = await history('failover', 1);
  expect(first).toMatchObject({ kind: 'cold-boot', cause: 'first start' });
  expect(failover).toMatchObject({ from: primary, node: survivor, cause: `${primary} stopped responding` });
  console.log(`gap: ${failover?.gap_ms ?? 0} ms in the history, ${Math.round(client_ms)} ms for the client`);
  expect(Math.abs((failover?.gap_ms ?? 0) / client_ms - 1)).toBeLessThan(0.2);
  expect(unprotected).toMatchObject({ kind: 'unprotected', cause: 'after the failover' });
  for (const node of guest.lab.nodes) {
    expect(await kemari(node, 'status')).toMatch(`Z from ${primary} to ${survivor}, gap `);
    expect(await kemari(node, 'metrics')).toContain('kemari_vm_failovers_total{vm="vm1"} 1\n');
  }
});

test('a crash, a move and a standby each have their cause', async () => {
  const first = await guest.primary();
  const second = guest.other(first);
  await guest.killQemu(first);
  await guest.promotedOn(second);
  await guest.protected();
  expect((await history('failover', 2)).findLast(({ kind }) => kind === 'failover')?.cause).toMatch(
    `the instance on ${first} failed: `,
  );
  await guest.lab.node('n1').run(moveCommand(RESOURCE, first), WAIT);
  await guest.protected();
  await history('move', 1);
  await guest.lab.node('n1').run(['pcs', 'node', 'standby', first, '--wait'], WAIT);
  const moves = async () => (await eventsOn(first)).filter(({ kind }) => kind === 'move');
  await waitFor('the second move', async () => (await moves()).length === 2, WAIT);
  expect(await moves()).toMatchObject([
    { from: second, node: first, cause: 'a command or a constraint asked for it' },
    { from: first, node: second, cause: `${first} was in standby` },
  ]);
  expect(await kemari(first, 'history', RESOURCE, '--since', '0s')).toMatch(
    `until now: ${first} was in standby`,
  );
  await guest.lab.node('n1').run(['pcs', 'node', 'unstandby', first]);
});

test('the events outlast a power failure of all nodes and a damaged record', async () => {
  const primary = await guest.primary();
  await kemari(primary, 'backup', RESOURCE, '/srv/monday');
  const before = await history('backup', 1);
  expect(await kemari(guest.other(primary), 'status')).toMatch(/last backup +\S+ \S+Z, [\d.]+ s ago/);
  await guest.lab
    .node(guest.other(primary))
    .run(['sh', '-c', 'echo damaged >/var/lib/kemari/vm1/history.json']);
  await Promise.all(guest.lab.nodes.map((node) => guest.lab.power.off(node)));
  await Promise.all(guest.lab.nodes.map((node) => guest.lab.power.on(node)));
  await guest.protected();
  const after = await history('cold-boot', 2);
  expect(after.slice(0, before.length)).toEqual(before);
  expect(await kemari('n2', 'status')).toMatch(
    /cold boot .* the guest lost its memory: it ended on n\d without a shutdown/,
  );
});

test('a guest that powers itself off differs from a planned start', async () => {
  await Traffic.guestIsUp(guest.lab, guest.address);
  await ask(guest.lab, SHELL_PORT, '(sleep 1; busybox poweroff -f) & echo sent');
  const boots = (await history('cold-boot', 3)).filter(({ kind }) => kind === 'cold-boot');
  expect(boots.at(-1)?.cause).toMatch(/^it powered off on n\d$/);
});

test('both nodes show a restore of a disabled VM', async () => {
  await pcsResource(guest, 'disable');
  await kemari('n2', 'restore', RESOURCE, '/srv/monday');
  expect((await history('restore', 1)).at(-1)).toMatchObject({ kind: 'restore', node: 'n2' });
  console.log(await kemari('n1', 'history'));
  expect(await guest.lab.exec('n1', ['kemari', 'history', 'vm9'])).toMatchObject({ exit_code: 1 });
});
