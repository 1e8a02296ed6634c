// The alert agent, set up with the commands of the manual. A mock sendmail stores the mail of all nodes in one directory.
import { readFile } from 'node:fs/promises';
import { beforeAll, beforeEach, expect, test } from 'vitest';
import { moveCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { shell, useCluster } from './boot-steps.js';

const MANUAL = new URL('../../../docs/reference/alerts.md', import.meta.url);
const WAIT = { timeout_ms: 180_000, interval_ms: 1000 };
const TEST_MS = 480_000;
const MOCKS = {
  '/usr/sbin/sendmail': '{ echo "$(id -un) ran: sendmail $*"; cat; } >/srv/alerts/$(date +%s%N).mail',
  '/usr/bin/logger': 'cat >>/srv/alerts/syslog',
};

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await shell(guest, 'n1', 'chmod a+rx /srv; install -d -o hacluster /srv/alerts');
  for (const node of guest.lab.nodes)
    for (const [path, script] of Object.entries(MOCKS))
      await guest.lab
        .node(node)
        .run(['sh', '-ec', 'cat >$0; chmod 755 $0', path], { input: `#!/bin/sh\n${script}\n` });
  await guest.create();
  // The boot is then an old incident, which the new alert must not report.
  await shell(guest, 'n1', 'sleep 35');
  const [, commands = ''] = /```sh\n(.*?)```/s.exec(await readFile(MANUAL, 'utf8')) ?? [];
  await shell(guest, 'n1', commands);
}, TEST_MS);
useCluster(() => guest);
beforeEach(async () => {
  await shell(guest, 'n1', 'rm -f /srv/alerts/*');
});

async function mails(node: string): Promise<string[]> {
  const text = await shell(guest, node, 'find /srv/alerts -name "*.mail" | sort | xargs -r cat');
  return text.split(/^(?=\w+ ran: )/m).filter(Boolean);
}

function mailCount(node: string, count: number): Promise<true> {
  return waitFor(`${count} mails`, async () => (await mails(node)).length >= count, WAIT);
}

/** Returns all mails once no node has a run of the agent left. */
async function finalMails(): Promise<string[]> {
  const isIdle = async (node: string) =>
    (await guest.lab.exec(node, ['pgrep', '--uid', 'hacluster', '--full', 'alert-agent'])).exit_code === 1;
  const areIdle = async () => (await Promise.all(guest.lab.nodes.map(isIdle))).every(Boolean);
  await waitFor('the alert agents to end', areIdle, WAIT);
  const all = await mails('n1');
  console.log(all.join('\n'));
  const log = await shell(guest, 'n1', 'cat /srv/alerts/syslog');
  expect(log.split('\n').filter((line) => line !== '' && !line.includes('alert: sent '))).toEqual([]);
  return all;
}

const subjectOf = (mail: string) => /^Subject: (.*)$/m.exec(mail)?.[1];

test('a power cut and its healing give two messages', { timeout: TEST_MS }, async () => {
  const primary = await guest.primary();
  const survivor = guest.other(primary);
  await guest.lab.power.crash(primary);
  await guest.promotedOn(survivor);
  await mailCount(survivor, 1);
  if (!(await guest.lab.power.isOn(primary))) await guest.lab.power.on(primary);
  await guest.protected();
  await mailCount(survivor, 2);
  const all = await finalMails();
  expect(all.map(subjectOf)).toEqual([
    `Kemari: vm1 failed over to ${survivor}`,
    'Kemari: vm1 is protected again',
  ]);
  expect(all[0]).toMatch(/^hacluster ran: sendmail -i ops@example.com\nTo: ops@example.com\n/);
  expect(all[0]).toContain(`failover from ${primary} to ${survivor}, gap `);
  expect(all[1]).toContain(`unprotected on ${survivor}, for `);
});

test('a planned move gives none', { timeout: TEST_MS }, async () => {
  const primary = await guest.primary();
  await guest.lab.node(primary).run(moveCommand(RESOURCE, guest.other(primary)));
  expect(await guest.protected()).toBe(guest.other(primary));
  expect(await finalMails()).toEqual([]);
});

test('a standby of the primary gives two', { timeout: TEST_MS }, async () => {
  const primary = await guest.primary();
  await shell(guest, primary, `pcs node standby ${primary}`);
  await mailCount(primary, 1);
  await shell(guest, primary, `pcs node unstandby ${primary}`);
  await mailCount(primary, 2);
  const all = await finalMails();
  expect(all.map(subjectOf)).toEqual(['Kemari: vm1 lost its protection', 'Kemari: vm1 is protected again']);
  expect(all[0]).toContain(`${primary} is in standby`);
  expect(all[0]).toContain(`pcs node unstandby ${primary}`);
});
