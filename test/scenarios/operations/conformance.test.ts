// Tests the installed agent with the standard cluster tools.
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parameterList } from '../../../src/pacemaker/parameters.js';
import { domainPath, domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { AGENT } from '../../lab/kemari/install.js';
import { explicitParameters } from '../../lab/kemari/resource.js';
import type { ExecResult } from '../../lab/place.js';
import { ProtectedGuest } from '../protected-guest.js';

let hosts: ProtectedGuest;
beforeAll(async () => {
  hosts = await ProtectedGuest.hosts();
  await writeDomain(hosts.lab, 'vm1', domainXml());
});
afterAll(() => hosts.lab.down());

function runCommand(...command: readonly string[]): Promise<ExecResult> {
  return hosts.lab.node('n1').exec(command);
}

test.each([
  ['pcs', ['pcs', 'resource', 'describe', 'ocf:kemari:vm', '--full']],
  ['crmsh', ['crm', 'ra', 'info', 'ocf:kemari:vm']],
  ['crm_resource', ['crm_resource', '--show-metadata', 'ocf:kemari:vm']],
])('%s lists every parameter', async (_, command) => {
  const { exit_code, stdout, stderr } = await runCommand(...command);
  expect(exit_code, stderr).toBe(0);
  for (const [name] of parameterList) expect(stdout).toContain(name);
  expect(stdout).toMatch(/reload-agent|reloadable/);
});

test('pcs creates all monitors that the metadata recommends', async () => {
  const script = `cibadmin --query > /tmp/cib.xml && pcs -f /tmp/cib.xml resource create plain ocf:kemari:vm config=${domainPath('vm1')} promotable && pcs -f /tmp/cib.xml resource config plain`;
  const { exit_code, stdout, stderr } = await runCommand('bash', '-c', script);
  expect(exit_code, stderr).toBe(0);
  const monitors = stdout.split(/monitor: plain-monitor/).slice(1);
  expect(monitors).toHaveLength(3);
  expect(monitors.filter((one) => /role=Promoted/.test(one) && /OCF_CHECK_LEVEL=20/.test(one))).toHaveLength(
    1,
  );
});

test('meta-data needs no privileges, environment or external programs', async () => {
  const nobody = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups', 'env', '-i', 'PATH=/bin'];
  const { exit_code, stdout, stderr } = await runCommand(...nobody, AGENT, 'meta-data', 'and', 'more');
  expect([exit_code, stderr]).toEqual([0, '']);
  expect(stdout).toContain('<resource-agent name="vm"');
});

test.each([
  ['valid parameters', [`config=${domainPath('vm1')}`], '0', 0, ''],
  ['no parameters', [], '0', 0, ''],
  ['an invalid parameter', [`config=${domainPath('vm1')}`, 'sync_mode=never'], '0', 6, 'must be one of'],
  ['missing domain XML at level 0', ['config=/etc/kemari/none.xml'], '0', 0, ''],
  ['missing domain XML at level 10', ['config=/etc/kemari/none.xml'], '10', 2, 'does not exist'],
  [
    'a missing key at level 10',
    [`config=${domainPath('vm1')}`, 'sync_address=n1:10.77.2.1;n2:10.77.2.2', 'key=/etc/kemari/none.key'],
    '10',
    5,
    'does not exist',
  ],
])('crm_resource --validate with %s', async (_, parameters, level, code, reason) => {
  const options = parameters.flatMap((one) => ['--option', one]);
  const validate = ['crm_resource', '--validate', '--class', 'ocf', '--provider', 'kemari', '--agent', 'vm'];
  const { exit_code, stdout, stderr } = await runCommand(
    'env',
    `OCF_CHECK_LEVEL=${level}`,
    ...validate,
    ...options,
  );
  expect(`${stdout}${stderr}`).toContain(reason);
  expect(exit_code, `${stdout}${stderr}`).toBe(code);
});

test('the agent rejects an unknown action and ignores extra arguments', async () => {
  const env = [
    'env',
    'OCF_ROOT=/usr/lib/ocf',
    'OCF_RESOURCE_INSTANCE=vm1',
    `OCF_RESKEY_config=${domainPath('vm1')}`,
  ];
  expect(await runCommand(...env, AGENT, 'migrate_to')).toMatchObject({ exit_code: 3 });
  expect(await runCommand(...env, AGENT, 'monitor', 'and', 'more')).toMatchObject({ exit_code: 7 });
  expect(await runCommand(...env, AGENT, 'stop')).toMatchObject({ exit_code: 0 });
});

test('ocf-tester passes on a cluster with the real engine and QEMU', async () => {
  const { lab } = hosts;
  await writeDomain(lab, 'vm', domainXml());
  const parameters = Object.entries(explicitParameters(lab, 'vm'));
  // Probe the peer, as Pacemaker does before the first start, so that it publishes its empty state.
  const env = parameters.map(([name, value]) => `OCF_RESKEY_${name}=${value}`);
  const probe = ['env', 'OCF_ROOT=/usr/lib/ocf', 'OCF_RESOURCE_INSTANCE=vm', ...env, AGENT, 'monitor'];
  expect(await lab.exec('n2', probe)).toMatchObject({ exit_code: 7 });
  const options = parameters.flatMap(([name, value]) => ['-o', `${name}=${value}`]);
  const tester = ['env', 'OCF_ROOT=/usr/lib/ocf', 'ocf-tester', '-v', '-n', 'vm', ...options, AGENT];
  const { exit_code, stdout, stderr } = await lab.exec('n1', tester, { timeout_ms: 400_000 });
  expect(`${stdout}${stderr}`).toContain(`${AGENT} passed all tests`);
  expect(exit_code).toBe(0);
  // The first promotion booted the guest, and a later one resumed it after a demote.
  const log = await lab.node('n1').run(['cat', '/var/log/kemari/vm.log']);
  for (const mode of ['cold', 'hot']) expect(log).toContain(`"mode":"${mode}"`);
  expect((await lab.exec('n1', ['pidof', 'kemari', 'kemari-engine', 'qemu-system-x86_64'])).stdout).toBe('');
});

test('kemari doctor reports a warning until its cause is fixed', async () => {
  const weak = async () => {
    const { exit_code, stdout, stderr } = await runCommand('kemari', 'doctor', '--json');
    expect([exit_code, stderr]).toEqual([1, '']);
    const findings = JSON.parse(stdout) as { about: string; verdict: string }[];
    return findings.filter(({ verdict }) => verdict !== 'good').map(({ about }) => about);
  };
  expect(await weak()).toEqual(['links', 'fencing race']);
  const delay = ['--set-parameter', 'pcmk_delay_base', '--parameter-value', '2s'];
  await hosts.lab.node('n1').run(['crm_resource', '--resource', 'fence-n1', ...delay]);
  expect(await weak()).toEqual(['links']);
  const { stdout } = await runCommand('kemari', 'doctor');
  expect(stdout).toMatch(/^ok {4}fencing of n1: fence-n1 can fence n1$/m);
  expect(stdout).toMatch(/^WEAK {2}links: Corosync has one link: .+\n {6}do: add a link/m);
});
