// Pushes of the CIB under a running guest. The tests share one cluster and build on each other.
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import type { Finding } from '../../../src/doctor/finding.js';
import { pushDeclaration, waitForAddedSettings } from '../../lab/kemari/push.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';

const WAIT = { timeout_ms: 120_000, interval_ms: 500 };
const SHORT = createCommand('vm1').join(' ');
const STORAGE = 'pcs resource create fs ocf:pacemaker:Dummy clone';
const ORDER = 'pcs constraint order fs-clone then vm1-clone';
const PAGE = readFileSync(new URL('../../../docs/configuration-management.md', import.meta.url), 'utf8');

/** The manual's complete declaration for a tool. */
function completeDeclaration(tool: 'pcs' | 'crmsh' | 'Ansible'): string {
  const block = new RegExp(`^### ${tool}\n.*?^\`\`\`\\w+\n(.*?)^\`\`\``, 'ms').exec(PAGE)?.[1];
  if (block === undefined) throw new Error(`the manual has no declaration for ${tool}`);
  return block;
}

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ debian: process.env['KEMARI_TEST_DEBIAN'] });
  await guest.create();
});
useProtectedGuest(() => guest);

const shell = (line: string, node = 'n1') => guest.lab.node(node).run(['sh', '-ec', line], WAIT);
const push = (node: string, ...commands: string[]) => pushDeclaration(guest.lab, node, commands.join('\n'));
const resources = () => shell('cibadmin --query --scope resources');

async function doctorOnVm(): Promise<string[]> {
  const { stdout } = await guest.lab.exec('n1', ['kemari', 'doctor', '--json']);
  return (JSON.parse(stdout) as Finding[])
    .filter(
      ({ about, verdict }) =>
        about === 'declaration of vm1' || (about === 'resource vm1' && verdict !== 'good'),
    )
    .map(({ says }) => says);
}

test('a push while the preferred node is stopped does not reboot the guest', async () => {
  const { lab } = guest;
  const preferred = await guest.primary();
  const other = guest.other(preferred);
  const preference = `pcs constraint location vm1-clone prefers ${preferred}=50000`;
  const connection = await startTraffic(guest);
  await shell(preference);
  await stopCluster(lab, preferred);
  // The standby ends with the push. The node thus returns before any periodic check can restore the stickiness.
  await shell(`pcs node standby ${preferred}`, other);
  await startCluster(lab, preferred);
  await lab.settled(WAIT.timeout_ms);
  const before = await guest.hotPromotions();
  expect(await push(other, SHORT, preference)).toContain('resource-stickiness');
  await guest.promotedOn(preferred, WAIT.timeout_ms);
  expect(await guest.coldBoots()).toBe(1);
  expect(await guest.hotPromotions()).toBe(before + 1);
  await connection.answered(20);
});

test('the demote cancels the restart for a storage clone that starts with the push', async () => {
  const primary = await guest.primary();
  const connection = await startTraffic(guest);
  await shell(`${STORAGE} --wait; ${ORDER}; pcs node standby ${guest.other(primary)} --wait`);
  await waitForAddedSettings(guest.lab, primary, 'vm1');
  expect(await push(primary, SHORT, STORAGE, ORDER)).toContain('interleave');
  expect(await guest.protected()).toBe(primary);
  expect(await guest.coldBoots()).toBe(1);
  await connection.answered(20);
});

test('the guest survives a restart of the storage on the secondary right after a push', async () => {
  const primary = await guest.primary();
  const connection = await startTraffic(guest);
  await push(primary, SHORT, STORAGE, ORDER);
  await shell(`crm_resource --fail --resource fs --node ${guest.other(primary)}`);
  await guest.lab.settled(WAIT.timeout_ms);
  expect(await guest.protected()).toBe(primary);
  expect(await guest.coldBoots()).toBe(1);
  await connection.answered(20);
});

test('an unprotected primary restores all settings and its fencing constraint', async () => {
  const { lab } = guest;
  const primary = await guest.primary();
  const connection = await startTraffic(guest);
  await lab.power.cut(guest.other(primary), 'sync');
  await guest.state(primary, ['solo']);
  await lab.settled(WAIT.timeout_ms);
  const constraint = await guest.claim(primary);
  expect(await push(primary, SHORT)).toContain('kemari-claim-vm1');
  await waitForAddedSettings(lab, primary, 'vm1');
  expect(await waitFor('the fencing constraint', () => guest.claim(primary), WAIT)).toBe(constraint);
  expect(await resources()).toContain('name="kemari-sync-port" value="7900"');
  await lab.power.uncut(guest.other(primary), 'sync');
  await guest.protected();
  await waitFor(
    'the removal of the constraint',
    async () => (await guest.claim(primary)) === undefined,
    WAIT,
  );
  expect(await doctorOnVm()).toEqual([expect.stringContaining('the agent has added interleave')]);
  await connection.answered(20);
});

test('the declaration for Ansible has the settings of that for pcs', () => {
  const ansible = completeDeclaration('Ansible')
    .replace(/name: (\S+), value: '?(\w+)'?/g, '$1=$2')
    .replaceAll('action:', 'op');
  const settings = /\bop \w+|\S+=\S+/g;
  expect(ansible.match(settings)).toEqual(completeDeclaration('pcs').match(settings));
});

async function loadWithCrmsh(): Promise<void> {
  const rest = await shell("crm configure show type:node type:property 'fence-*'");
  const input = `${rest}\n${completeDeclaration('crmsh')}`;
  await guest.lab.node('n1').run(['crm', '--force', 'configure', 'load', 'replace', '-'], { input, ...WAIT });
}

test.for([
  ['crmsh', loadWithCrmsh],
  ['pcs', () => push('n1', completeDeclaration('pcs'))],
] as const)('the agent adds nothing to the complete declaration for %s', async ([, declare]) => {
  const primary = await guest.primary();
  const [connection, promotions] = [await startTraffic(guest), await guest.promotions()];
  await declare();
  const declared = await resources();
  expect(declared).not.toMatch(/kemari-sync-port|<utilization/);
  // Both a start and the supervisors' next check could add settings.
  const secondary = guest.other(primary);
  await shell(`pcs resource ban vm1-clone ${secondary} --wait; pcs resource clear vm1-clone`);
  await Promise.all([guest.protected(), sleep(2 * limits.cib_settings_first_ms)]);
  expect(await resources()).toBe(declared);
  const configuration = await shell('cibadmin --query --scope configuration');
  await declare();
  expect(await shell('cibadmin --query --scope configuration')).toBe(configuration);
  expect(await doctorOnVm()).toEqual([]);
  expect(await guest.promotions()).toBe(promotions);
  await connection.answered(20);
});

test('a disabled VM shuts down on the target of its last switchover', async () => {
  const before = await guest.hotPromotions();
  await shell('pcs resource disable vm1-clone --wait');
  expect(await guest.hotPromotions()).toBe(before + 1);
  expect(await guest.supervisorLogs()).toContain('the guest has powered itself off');
});
