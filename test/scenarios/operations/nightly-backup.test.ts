// Runs the manual's backup jobs on both nodes for 40 nights, and restores each backup that remains.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import type { ExecResult } from '../../lab/place.js';
import { waitFor } from '../../lab/wait-for.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { printedJob, runAsCron } from './cron-jobs.js';
import { SLOW, expectRefusal, outputOf, pcsResource } from './disk-commands.js';

const NIGHTLY = printedJob('docs/backup.md', 'backup --all');
const MONTHLY = printedJob('docs/backup.md', 'check-backup --all');
const FOR_ONE_VM = printedJob('docs/reference/backups.md', 'backup vm1');
const IMAGE = '/var/lib/vm1.img';
const SHELL_PORT = 7001;
const DAY_S = 86_400;
const SILENT = { exit_code: 0, stdout: '', stderr: '' };

let guest: ProtectedGuest;
const shell = (node: string, line: string) => guest.lab.node(node).run(['bash', '-ec', line], SLOW);
const inGuest = (line: string) => ask(guest.lab, SHELL_PORT, line);
const onAllNodes = (job: string) =>
  Promise.all(guest.lab.nodes.map((node) => runAsCron(guest.lab, node, job)));

beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ own_clocks: true });
  await shell('n1', `head -c 16M /dev/urandom >${IMAGE}; mkdir /srv/backup`);
  await shell('n2', `truncate -s 16M ${IMAGE}`);
  for (const node of guest.lab.nodes)
    await shell(node, "mkdir -p /backup; echo '/srv/backup /backup none bind' >>/etc/fstab; mount /backup");
  const xml = domainXml({ disk: { source: IMAGE } }).replace('</cmdline>', ' kemari.shell=1</cmdline>');
  await writeDomain(guest.lab, RESOURCE, xml);
  await writeDomain(guest.lab, 'vm2', domainXml({ number: 2 }));
  await guest.lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
  await guest.lab.node('n1').run([...createCommand('vm2'), '--disabled']);
  await waitFor('the guest to boot', () => inGuest('echo up'), SLOW);
});
useProtectedGuest(() => guest);

/** Writes 64 KiB blocks in the guest, and returns the digest of its disk. */
function write(first: number, count: number): Promise<string> {
  const dd = `busybox dd if=/dev/urandom of=/dev/vda bs=64k seek=${first} count=${count} conv=fsync`;
  return inGuest(`${dd} 2>/dev/null && busybox md5sum </dev/vda`);
}

/** All directories of the VM, whether or not they hold a complete backup. */
async function directories(node = 'n1'): Promise<string[]> {
  return (await shell(node, 'find /backup/vm1/ -mindepth 1 -type d')).split('\n');
}

/** Starts the nightly job on both nodes. The primary's is slow enough to be interrupted after a write to the whole disk. */
async function startSlowNight(): Promise<{
  primary: string;
  jobs: [Promise<ExecResult>, Promise<ExecResult>];
}> {
  const primary = await guest.primary();
  const slow = runAsCron(guest.lab, primary, `echo $$ >/run/job.pid; exec ${NIGHTLY} --rate 1`);
  const other = runAsCron(guest.lab, guest.other(primary), NIGHTLY);
  const hasData = async () => (await shell(primary, "find /backup/ -name '*.partial' -size +1024k")) !== '';
  await waitFor('the backup to start', hasData, SLOW);
  return { primary, jobs: [slow, other] };
}

async function nightWithMove(): Promise<ExecResult[]> {
  const { primary, jobs } = await startSlowNight();
  // The backup must not end before the move does.
  await shell(primary, 'kill -STOP $(cat /run/job.pid)');
  await guest.lab.node(primary).run(moveCommand(RESOURCE, guest.other(primary)), SLOW);
  await guest.promotedOn(guest.other(primary));
  await shell(primary, 'kill -CONT $(cat /run/job.pid)');
  return await Promise.all(jobs);
}

test('the receiving node repeats a backup that a failover cancels, and removes its files', async () => {
  const { primary, jobs } = await startSlowNight();
  const survivor = guest.other(primary);
  await guest.lab.power.crash(primary);
  await Promise.allSettled(jobs);
  expect(await jobs[1]).toEqual(SILENT);
  expect(await directories(survivor)).toHaveLength(1);
  expect(await shell(survivor, 'md5sum </backup/vm1/*/vda.img')).toBe(await write(0, 0));
  await guest.protected();
  await guest.lab.settled(SLOW.timeout_ms);
  await shell(primary, 'mount /backup');
});

test('after the monthly job has found damage, the next backup is a full one', async () => {
  await shell('n1', 'printf damage | dd conv=notrunc of=$(echo /backup/vm1/*/vda.img)');
  expectRefusal(await runAsCron(guest.lab, 'n1', MONTHLY), 'vda.img does not match its checksum');
  const primary = await guest.primary();
  const outputs = (await onAllNodes(`${NIGHTLY} --json`)).map(outputOf);
  expect(outputs).toMatchObject(
    guest.lab.nodes.map((node) => ({
      vms: [
        node === primary
          ? { resource: 'vm1', result: 'backed-up', backup: { version: 1, sequence: 2 }, deleted: [] }
          : { resource: 'vm1', result: 'elsewhere', node: primary },
        { resource: 'vm2', result: 'disabled' },
      ],
    })),
  );
  await shell('n1', 'rm -r /backup/vm1');
});

test('40 nights leave two weeks of backups, and each of them restores its night', async () => {
  const [LAST_FOR_ONE_VM, MOVE, MISSED, FAR_AHEAD, CHECKED] = [3, 27, 32, 35, 30] as const;
  const made = new Map<string, { night: number; digest: string }>();
  for (let night = 1; night <= 40; night += 1) {
    const days = night === FAR_AHEAD ? 3 * 365 : night;
    await Promise.all(guest.lab.nodes.map((node) => guest.lab.setClock(node, days * DAY_S)));
    const digest = await (night === MOVE ? write(0, 256) : write(night, 1));
    if (night === MISSED) continue;
    if (night <= LAST_FOR_ONE_VM)
      expect(await onAllNodes(FOR_ONE_VM)).toMatchObject([{ exit_code: 0 }, { exit_code: 0 }]);
    else
      expect(await (night === MOVE ? nightWithMove() : onAllNodes(NIGHTLY)), `night ${night}`).toEqual([
        SILENT,
        SILENT,
      ]);
    if (night === CHECKED) expect(await onAllNodes(MONTHLY)).toEqual([SILENT, SILENT]);

    const present = await directories();
    const added = present.filter((directory) => !made.has(directory));
    expect(added, `night ${night}`).toHaveLength(1);
    made.set(added[0] ?? '', { night, digest });
    const recent = [...made]
      .filter(([, backup]) => backup.night > night - 14)
      .map(([directory]) => directory);
    expect(present, `night ${night}`).toEqual(expect.arrayContaining(recent));
    if (night === LAST_FOR_ONE_VM + 1) expect(await shell('n1', `ls ${added.join()}`)).toContain('vda.qcow2');
  }

  const remaining = await directories();
  const nightsOf = (some: string[]) => some.map((one) => made.get(one)?.night ?? 0).sort((a, b) => a - b);
  const full = await shell('n1', "find /backup/vm1/ -name vda.img -printf '%h\\n'");
  // A chain starts every week, and at each step of the clock.
  expect(nightsOf(full.split('\n'))).toEqual([22, 29, FAR_AHEAD, FAR_AHEAD + 1]);
  expect(remaining).toHaveLength(18);
  expect(await runAsCron(guest.lab, 'n2', MONTHLY)).toEqual(SILENT);

  const primary = await guest.primary();
  await pcsResource(guest, 'disable');
  for (const directory of remaining) {
    const digest = await shell(primary, `kemari restore ${RESOURCE} ${directory} >&2; md5sum <${IMAGE}`);
    expect(digest, directory).toBe(made.get(directory)?.digest);
  }
});
