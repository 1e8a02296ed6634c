// Runs the manual's jobs as cron does, and the monitoring commands as a user who is not root.
import { beforeAll, expect, test } from 'vitest';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import { printedJob, runAsCron } from './cron-jobs.js';
import { SLOW, exists, expectRefusal, pcsResource } from './disk-commands.js';
import { installRemoteShell, withRemoteShell } from './remote-shell.js';

const IMAGE = '/var/lib/vm1.img';
const BACKUP = printedJob('docs/reference/backups.md', 'backup vm1');
const VERIFY = printedJob('docs/backup.md', 'verify');

let guest: ProtectedGuest;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-ec', line], SLOW);
const job = (node: string, command: string) => runAsCron(guest.lab, node, command);

beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await installRemoteShell(guest);
  for (const node of guest.lab.nodes)
    await shell(
      node,
      `truncate -s 16M ${IMAGE}; mkdir -p /backup /srv/backup; echo '/srv/backup /backup none bind' >>/etc/fstab
      printf '#!/bin/sh\\nexec sh /srv/rsh "$@"\\n' >/srv/ssh; chmod +x /srv/ssh
      [ -e /usr/bin/ssh ] || touch /usr/bin/ssh; mount --bind /srv/ssh /usr/bin/ssh`,
    );
  await guest.create({ disk: { source: IMAGE } }, { disk_mode: 'replicated' });
});
useProtectedGuest(() => guest);

const SILENT = { exit_code: 0, stdout: '', stderr: '' };

test('the backup is refused until its storage is mounted', async () => {
  const primary = await guest.primary();
  expectRefusal(await job(primary, BACKUP), /\/backup holds \/backup\/vm1\/.*, but is not mounted: mount it/);
  expectRefusal(await job(primary, '/usr/sbin/kemari backup vm1 /backup'), 'is not mounted');
  expect(await exists(guest, primary, '/backup/vm1')).toBe(false);
  for (const node of guest.lab.nodes) await shell(node, 'mount /backup');
  expect((await job(primary, BACKUP)).stdout).toContain('Backed up vm1');
});

test("the manual's jobs follow the primary, and are silent elsewhere", async () => {
  const before = await guest.primary();
  const primary = guest.other(before);
  expect(await job(primary, BACKUP)).toEqual(SILENT);
  await shell(before, 'mv /backup/vm1/* /backup/vm1/yesterday');
  await pcsResource(guest, 'move', primary, '--promoted');
  expect(await guest.protected()).toBe(primary);

  for (const command of [BACKUP, VERIFY]) expect(await job(before, command)).toEqual(SILENT);
  const backup = await job(primary, BACKUP);
  expect(backup).toMatchObject({ exit_code: 0, stderr: '' });
  expect(backup.stdout).toMatch(/base +\.\.\/yesterday/);
  const verify = await withRemoteShell(guest, before, () => job(primary, VERIFY));
  expect(verify.stdout).toContain('are equal');
  expect(verify.exit_code).toBe(0);
  expectRefusal(await job(before, BACKUP.replace('vm1', 'vm9')), 'the cluster has no VM vm9');
});

test.for([[[]], [['PATH=/usr/bin:/bin']], [['PATH=/nowhere']]])(
  'the monitoring commands work with the environment %j',
  async ([variables = []]) => {
    const run = (...words: string[]) =>
      guest.lab.node('n1').run(['setsid', '--wait', 'env', '-i', ...variables, '/usr/sbin/kemari', ...words]);
    expect(await run('status', '--check', '--wait')).toContain('vm1: protected');
    expect(await run('metrics')).toContain('kemari_vm_protected{vm="vm1"} 1');
    expect(await run('tune')).toContain('vm1');
  },
);

const asUser = (groups: string, ...words: string[]) =>
  guest.lab.exec('n1', ['setpriv', '--reuid=65534', '--regid=65534', groups, '/usr/sbin/kemari', ...words]);

test('a member of haclient sees the cluster, and gets no value for the local engine', async () => {
  const asMember = (...words: string[]) => asUser('--groups=haclient', ...words);
  const metrics = await asMember('metrics');
  expect(metrics.stdout).toContain('kemari_vm_protected{vm="vm1"} 1');
  expect(metrics.stdout).not.toContain('kemari_engine_up{');
  expect(metrics.stderr).toContain('run kemari metrics as root');
  expect((await asMember('status', '--check')).exit_code).toBe(0);
  const status = await asMember('status');
  expect(status.stdout).toContain('only root may see');
  expect(status.stdout).not.toContain('not running');
  expect(status.exit_code).toBe(4);
  const doctor = (await asMember('doctor')).stdout;
  expect(doctor).toContain('WEAK  host: this host was not checked');
  expect(doctor).not.toMatch(/sync key|EACCES/);
});

test('any other user gets a message and no value', async () => {
  for (const [command, exit_code] of [
    ['metrics', 0],
    ['status', 4],
    ['status --wait', 1],
  ] as const) {
    const result = await asUser('--clear-groups', ...command.split(' '));
    expect(result, command).toMatchObject({ exit_code, stdout: '' });
    expect(result.stderr).toContain('may not query Pacemaker');
  }
  const json = await asUser('--clear-groups', 'status', 'vm1', '--json');
  expect(json.exit_code).toBe(4);
  expect(JSON.parse(json.stdout)).toMatchObject({ phase: null, protection: { state: 'unknown' } });
});
