// What doctor finds on a host whose VM has parameter values or files that the next start would refuse.
import { expect, onTestFinished, test, vi } from 'vitest';
import { collectHostEvidence, syncAddressesOf } from '../../src/cli/host-evidence.js';
import { examineHost } from '../../src/doctor/examine-host.js';
import type { Finding } from '../../src/doctor/finding.js';
import type { VmSettings } from '../../src/doctor/settings.js';
import type { Overview } from '../../src/monitoring/overview.js';
import { Host, type DomainOverrides } from '../fixtures/host.js';

async function domainProblems(
  parameters: Readonly<Record<string, string>>,
  domain: DomainOverrides = {},
  subject = 'domain',
): Promise<readonly Finding[]> {
  const host = await Host.create();
  await host.writeDomain(domain);
  vi.stubEnv('PATH', host.env['PATH']);
  onTestFinished(() => {
    vi.unstubAllEnvs();
  });
  const environment = { ...host.env, OCF_RESKEY_sync_address: 'n1:127.0.0.1;n2:127.0.0.2', ...parameters };
  const vm = { id: 'vm1', environment } as unknown as VmSettings;
  const evidence = await collectHostEvidence([await syncAddressesOf(vm)], { vms: [] } as unknown as Overview);
  return examineHost(evidence).filter(
    ({ about, verdict }) => about.startsWith(subject) && verdict !== 'good',
  );
}

test('valid parameters pass', async () => {
  expect(await domainProblems({})).toEqual([]);
});

test.each([
  ['sync_mode', 'intervall', 'parameter sync_mode must be one of'],
  ['sync_address', 'n1', 'parameter sync_address'],
  ['disk_mode', 'vdx:replicated', 'parameter disk_mode names vdx'],
  ['monitor_scripts', '/nowhere/guest', 'monitor script /nowhere/guest cannot be run'],
  ['host_scripts', '/nowhere/host', 'host script /nowhere/host cannot be run'],
])('%s=%s is reported', async (name, value, message) => {
  expect(await domainProblems({ [`OCF_RESKEY_${name}`]: value })).toMatchObject([
    { about: 'domain of vm1 on n1', verdict: 'bad', says: expect.stringContaining(message) as string },
  ]);
});

test.each([
  ['127.0.0.1', 0],
  ['192.0.2.1', 1],
  ['[2001:db8::1]', 1],
])('the local sync address %s gives %d findings', async (address, count) => {
  const parameters = { OCF_RESKEY_sync_address: `n1:${address};n2:127.0.0.2` };
  expect(await domainProblems(parameters, {}, 'sync address')).toMatchObject(
    Array(count).fill({ about: 'sync address on n1', verdict: 'bad' }),
  );
});

const drive = (device: string, target: string) =>
  `<disk type='file' device='${device}'><driver name='qemu' type='raw'/><source file='/nowhere/image'/><target ${target}/></disk>`;

test.each<[string, DomainOverrides, string]>([
  ['disk', { devices: drive('disk', "dev='vda' bus='virtio'") }, 'disk vda: /nowhere/image was not found'],
  ['kernel', { kernel: '/nowhere/kernel' }, 'cannot read <kernel> /nowhere/kernel'],
  ['emulator', { emulator: '/nowhere/qemu' }, '<emulator> /nowhere/qemu cannot be run'],
])('a missing %s is reported', async (_, domain, message) => {
  expect(await domainProblems({}, domain)).toMatchObject([
    { about: 'domain of vm1 on n1', verdict: 'bad', says: expect.stringContaining(message) as string },
  ]);
});
