// The script that Pacemaker runs for each event, with mocks of the programs that it starts.
import { copyFile, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { afterEach, beforeEach, expect, test } from 'vitest';

const SCRIPT = new URL('../../packaging/alert-agent.sh', import.meta.url);
const MOCKS = {
  kemari: 'echo "$* $CRM_alert_recipient" >&2',
  logger: 'cat >>syslog',
  sleep: 'until [ -e go ]; do /bin/sleep 0.02; done',
  attrd_updater: '[ "$4" = kemari-vm1-disk ]',
};

let folder: string;
beforeEach(async () => {
  folder = await mkdtemp('/tmp/kemari-alert-agent-');
  await copyFile(SCRIPT, join(folder, 'alert-agent'));
  for (const [name, script] of Object.entries(MOCKS))
    await writeFile(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
});
afterEach(() => rm(folder, { recursive: true }));

/** @param event the kind, the resource, the action, its status, its result and the expected result */
async function alert(event: string, recipient = 'root'): Promise<void> {
  const [kind, rsc, task, status, rc, target_rc] = event.split(' ');
  const fields = Object.entries({ kind, rsc, task, status, rc, target_rc, recipient });
  const env = {
    ...Object.fromEntries(fields.map(([name, value = '']) => [`CRM_alert_${name}`, value])),
    PATH: `${folder}:/usr/bin:/bin`,
    KEMARI_ALERT_LOCK_DIR: folder,
  };
  await execa(join(folder, 'alert-agent'), { cwd: folder, env });
}

/** Lets the queued runs start, and returns their lines once they have ended. */
async function runs(): Promise<string[]> {
  await writeFile(join(folder, 'go'), '');
  // A run takes its second lock before it releases the first.
  for (const lock of (await readdir(folder)).filter((name) => name.startsWith('kemari-alert-')).sort())
    await execa('flock', [join(folder, lock), 'true']);
  const log = await readFile(join(folder, 'syslog'), 'utf8').catch(() => '');
  return log.split('\n').filter(Boolean).sort();
}

test.each([
  ['node', 1],
  ['fencing', 1],
  ['resource vm1 promote 0 0 0', 1],
  ['resource vm1 stop 0 0 0', 1],
  ['resource vm1 monitor 0 191 8', 1],
  ['resource vm1 monitor 0 8 8', 1],
  ['resource vm1 monitor 0 7 0', 1],
  ['resource vm2 start 0 5 0', 1],
  ['resource vm1 monitor 0 0 0', 0],
  ['resource vm1 monitor 1 8 8', 0],
  ['resource vm1 notify 0 0 0', 0],
  ['resource address start 0 0 0', 0],
  ['attribute', 0],
])('the event "%s" starts Node.js %i times', async (event, count) => {
  await alert(event);
  expect(await runs()).toHaveLength(count);
});

test('a burst of events gives one run for each recipient, and a later event gives another', async () => {
  const odd = '/usr/local/bin/a b;$(c)';
  for (const recipient of ['root', odd])
    await Promise.all(Array.from({ length: 20 }, () => alert('node', recipient)));
  expect(await runs()).toEqual([`send-alerts ${odd}`, 'send-alerts root']);
  await alert('node');
  expect(await runs()).toHaveLength(3);
});
