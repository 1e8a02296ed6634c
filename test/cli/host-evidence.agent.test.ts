// What doctor finds on a host whose VM has parameter values that the next start would refuse.
import { expect, onTestFinished, test, vi } from 'vitest';
import { collectHostEvidence, syncAddressesOf } from '../../src/cli/host-evidence.js';
import { examineHost } from '../../src/doctor/examine-host.js';
import type { Finding } from '../../src/doctor/finding.js';
import type { VmSettings } from '../../src/doctor/settings.js';
import type { Overview } from '../../src/monitoring/overview.js';
import { Host } from '../fixtures/host.js';

async function domainProblems(parameters: Readonly<Record<string, string>>): Promise<readonly Finding[]> {
  const host = await Host.create();
  vi.stubEnv('PATH', host.env['PATH']);
  onTestFinished(() => {
    vi.unstubAllEnvs();
  });
  const environment = { ...host.env, OCF_RESKEY_sync_address: 'n1:127.0.0.1;n2:127.0.0.2', ...parameters };
  const vm = { id: 'vm1', environment } as unknown as VmSettings;
  const evidence = await collectHostEvidence([await syncAddressesOf(vm)], { vms: [] } as unknown as Overview);
  return examineHost(evidence).filter(
    ({ about, verdict }) => about.startsWith('domain') && verdict !== 'good',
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
