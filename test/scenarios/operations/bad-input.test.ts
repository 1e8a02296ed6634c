// Invalid configuration must produce an exit reason, never a hang or a fenced node.
import { afterAll, beforeAll, expect, test } from 'vitest';
import { domainPath, domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand, type Parameters } from '../../lab/kemari/resource.js';
import type { FailedOperation } from '../../../src/pacemaker/cluster-status.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';

/** Exceeds cluster-recheck-interval, after which Pacemaker schedules any action that it missed. */
const TIMEOUT_MS = 180_000;

let hosts: ProtectedGuest;
beforeAll(async () => {
  hosts = await ProtectedGuest.hosts({ sync_attributes: false });
});
afterAll(() => hosts.lab.down());

/**
 * Creates a resource that cannot start, deletes it and returns its failure. Use a unique name: Pacemaker 2.1 may keep
 * the failures of a deleted resource and refuse to start a new one with that name.
 */
async function failureOf(resource: string, parameters: Parameters = {}): Promise<FailedOperation> {
  const { lab } = hosts;
  await lab.node('n1').run(createCommand(resource, parameters));
  const failure = await waitFor(
    `a failure of ${resource} in crm_mon`,
    async () => (await lab.status('n1')).failures.find((one) => one.operation.startsWith(resource)),
    { timeout_ms: TIMEOUT_MS },
  );
  // Wait for the other node's start attempt. Deleting the resource during it can leave an action pending for more than
  // a minute.
  await lab.settled(TIMEOUT_MS);
  // Pacemaker stores only 128 bytes of the reason, but status must show all of it.
  const { stdout } = await lab.exec('n2', ['kemari', 'status', resource]);
  await lab.node('n1').run(['pcs', 'resource', 'delete', resource]);
  await lab.settled(TIMEOUT_MS);
  for (const node of lab.nodes) expect(await lab.power.isOn(node)).toBe(true);
  expect(stdout).not.toContain(' ...');
  return failure;
}

test('reports a missing domain XML file', async () => {
  const { exit_reason } = await failureOf('missing');
  expect(exit_reason).toContain(domainPath('missing'));
  expect(exit_reason).toMatch(/does not exist/);
});

test('reports truncated domain XML', async () => {
  await writeDomain(hosts.lab, 'garbled', domainXml().slice(0, 200));
  expect((await failureOf('garbled')).exit_reason).toMatch(/garbled\.xml:\d+: not a libvirt domain/);
});

test('reports a misspelt element', async () => {
  await writeDomain(hosts.lab, 'misspelt', domainXml().replaceAll('vcpu', 'vpcu'));
  expect((await failureOf('misspelt')).exit_reason).toMatch(/misspelt\.xml:\d+: .*\[vpcu\] is not supported/);
});

test('reports a missing disk', async () => {
  const disk = "<disk type='file' device='disk'><source file='/d.img'/><target dev='vda'/></disk>";
  await writeDomain(hosts.lab, 'diskful', domainXml().replace('<devices>', `<devices>${disk}`));
  expect((await failureOf('diskful')).exit_reason).toMatch(/disk vda: \/d\.img was not found \(ENOENT\)/);
});

test('reports a disk that is not known to be shared', async () => {
  await writeDomain(hosts.lab, 'unproven', domainXml({ disk: { source: 10_809 } }));
  expect((await failureOf('unproven')).exit_reason).toMatch(
    /cannot verify that nbd:\/\/127\.0\.0\.1:10809\/ is shared: set disk_mode to shared/,
  );
});

test('reports a missing kernel', async () => {
  await writeDomain(hosts.lab, 'kernelless', domainXml({ kernel: '/nowhere/vmlinuz' }));
  expect((await failureOf('kernelless')).exit_reason).toMatch(/\/nowhere\/vmlinuz/);
});

test('reports a sync_address that omits the local node', async () => {
  await writeDomain(hosts.lab, 'placeless', domainXml());
  const { exit_reason } = await failureOf('placeless', { sync_address: 'a:10.0.0.1;b:10.0.0.2' });
  expect(exit_reason).toMatch(/sync_address does not list this node, n\d: .*\(found a, b\)/);
});

test('reports a sync address attribute on only one node', async () => {
  await writeDomain(hosts.lab, 'lonely', domainXml());
  const set = (value: string): Promise<string> =>
    hosts.lab.node('n1').run(['pcs', 'node', 'attribute', 'n1', `kemari-sync-address=${value}`]);
  await set('10.77.2.1');
  try {
    const { exit_reason } = await failureOf('lonely');
    expect(exit_reason).toMatch(/only n1 has a sync address.*kemari-sync-address=ADDRESS$/);
  } finally {
    await set('');
  }
});

test('reports disabled fencing', async () => {
  await writeDomain(hosts.lab, 'unfenced', domainXml());
  const set = (value: string): Promise<string> =>
    hosts.lab.node('n1').run(['pcs', 'property', 'set', `stonith-enabled=${value}`]);
  await set('false');
  try {
    expect((await failureOf('unfenced')).exit_reason).toMatch(/fencing is turned off in this cluster/);
  } finally {
    await set('true');
  }
});

test('reports a sync port that is in use', async () => {
  await writeDomain(hosts.lab, 'portless', domainXml());
  const listen =
    'use IO::Socket::INET; my $s = IO::Socket::INET->new(LocalPort => 7901, Listen => 1, ReuseAddr => 1) or die; sleep';
  for (const node of hosts.lab.nodes) await hosts.lab.node(node).start(['perl', '-e', listen]);
  const { exit_reason } = await failureOf('portless', { sync_port: '7901' });
  expect(exit_reason).toMatch(/7901/);
  for (const node of hosts.lab.nodes) await hosts.lab.node(node).run(['bash', '-c', 'kill $(pidof perl)']);
});

test('reports a state directory on a full disk', async () => {
  await writeDomain(hosts.lab, 'diskless', domainXml());
  for (const node of hosts.lab.nodes) {
    const fill =
      'mkdir -p /var/lib/kemari/diskless && mount -t tmpfs -o size=4k,nr_inodes=8 tmpfs /var/lib/kemari/diskless && ' +
      '{ dd if=/dev/zero of=/var/lib/kemari/diskless/filler bs=4k count=8 2>/dev/null; true; }';
    await hosts.lab.node(node).run(['bash', '-c', fill]);
  }
  expect((await failureOf('diskless')).exit_reason).toMatch(/space|full|ENOSPC/i);
});
