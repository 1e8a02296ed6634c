// Runs the first `pcs resource create` command of the README as written. The tests share one cluster and build on each other.
import { readFile } from 'node:fs/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Finding } from '../../../src/doctor/finding.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { nodeAddress, nodeNumber } from '../../lab/networks.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';
import { startTraffic } from '../hooks.js';

const WAIT = { timeout_ms: 120_000, interval_ms: 500 };
const readme = await readFile(new URL('../../../README.md', import.meta.url), 'utf8');
const command = /pcs resource create [^`\n]*/.exec(readme)?.[0] ?? '';

let vm1: ProtectedGuest;
let vm2: ProtectedGuest;
beforeAll(async () => {
  vm1 = await ProtectedGuest.hosts({ sync_attributes: false });
  vm2 = new ProtectedGuest(vm1.lab, 2);
  for (const number of [1, 2]) await writeDomain(vm1.lab, `vm${number}`, domainXml({ number }));
});
afterAll(() => vm1.lab.down());

const shell = (line: string, node = 'n1') =>
  vm1.lab.node(node).run(['sh', '-ec', line], { timeout_ms: WAIT.timeout_ms });

/** Returns the reserved port after checking that every node uses it on its Corosync address. */
async function portOf({ lab, resource }: ProtectedGuest): Promise<number> {
  const port = Number(await shell(`crm_resource -r ${resource} --meta -g kemari-sync-port`));
  for (const node of lab.nodes)
    expect(JSON.parse(await shell(`kemari status --json ${resource}-clone`, node))).toMatchObject({
      sync_endpoint: { address: nodeAddress('ring', nodeNumber(node)), port, corosync_link: 0 },
    });
  return port;
}

test('the command protects two VMs that start together, and avoids a port that is busy on one node', async () => {
  const listen =
    'use IO::Socket::INET; my $s = IO::Socket::INET->new(LocalPort => 7900, Listen => 1) or die; sleep';
  await vm1.lab.node('n2').start(['perl', '-e', listen]);
  // Hold back the starts, so that all four instances compete for ports.
  await shell('crm_attribute --name stop-all-resources --update true');
  await shell(command);
  await shell(command.replaceAll('vm1', 'vm2'));
  await shell('crm_attribute --name stop-all-resources --delete');
  for (const vm of [vm1, vm2]) await vm.protected();
  expect([await portOf(vm1), await portOf(vm2)].toSorted()).toEqual([7901, 7902]);

  // Reserving the ports has restarted nothing.
  await vm1.lab.settled(WAIT.timeout_ms);
  for (const node of vm1.lab.nodes) {
    const log = await shell('cat /var/log/pacemaker/pacemaker.log', node);
    expect(log.match(/Result of (?:start|stop) operation for vm\d/g)?.toSorted()).toEqual([
      'Result of start operation for vm1',
      'Result of start operation for vm2',
    ]);
  }
});

test('status and doctor warn that checkpoints share a cluster link', async () => {
  expect(await shell('kemari status vm1')).toMatch(/warning +checkpoints share Corosync link 0/);
  const { stdout } = await vm1.lab.exec('n1', ['kemari', 'doctor', '--json']);
  const warnings = (JSON.parse(stdout) as Finding[]).filter(({ says }) =>
    says.includes('share Corosync link 0'),
  );
  expect(warnings.map(({ about }) => about)).toEqual(['resource vm1', 'resource vm2']);
});

test('without a witness, both VMs resume after the fencing, and the rebooted node uses the same ports', async () => {
  const { lab } = vm1;
  const ports = [await portOf(vm1), await portOf(vm2)];
  const connections = [await startTraffic(vm1), await startTraffic(vm2)];
  const primary = await vm1.primary();
  await lab.node(vm1.other(primary)).run(['tee', '/run/fence_lab.delay_s'], { input: '1' });
  await lab.power.crash(primary);
  const dead_ms = Date.now();
  for (const vm of [vm1, vm2]) await vm.promotedOn(vm.other(primary));
  await waitFor(`power on ${primary}`, () => lab.power.isOn(primary), WAIT);
  for (const vm of [vm1, vm2]) await vm.protected();
  for (const connection of connections) await connection.answered(50);
  const fenced = (await lab.events()).find(({ event }) => event === 'off');
  for (const { answers } of connections)
    expect(answers.firstAfter(dead_ms)?.arrived_ms).toBeGreaterThan(fenced?.time_ms ?? Infinity);
  expect([await portOf(vm1), await portOf(vm2)]).toEqual(ports);
});

test('the command is the short form', () => {
  expect(command).toBe('pcs resource create vm1 ocf:kemari:vm disk_mode=replicated promotable');
});
