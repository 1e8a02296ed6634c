import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { readConfiguredSbd, readRunningSbd } from '../../../src/pacemaker/sbd/node.js';

/** A content that begins with `->` makes a symbolic link. */
async function rootWith(files: Readonly<Record<string, string>>): Promise<string> {
  const root = await mkdtemp(join(tmpdir(), 'kemari-sbd-'));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const [name, content] of Object.entries(files)) {
    const path = join(root, name);
    await mkdir(dirname(path), { recursive: true });
    await (content.startsWith('->') ? symlink(content.slice(2), path) : writeFile(path, content));
  }
  return root;
}

const PACEMAKER = {
  'proc/30/comm': 'pacemakerd\n',
  'proc/30/cmdline': '/usr/sbin/pacemakerd\0',
  'proc/30/environ': 'LANG=C\0SBD_OPTS=-n n1\0SBD_WATCHDOG_TIMEOUT=10\0',
};
const SBD = {
  ...PACEMAKER,
  'proc/20/comm': 'sbd\n',
  'proc/20/cmdline': 'sbd: inquisitor\0\0\0',
  'proc/20/fd/0': '->/dev/null',
  'proc/21/comm': 'sbd\n',
  'proc/21/cmdline': 'sbd: watcher: Pacemaker\0\0',
  'etc/default/sbd': 'SBD_WATCHDOG_TIMEOUT=99\n',
};

test('an installed SBD that does not run is not in effect', async () => {
  expect(await readRunningSbd(await rootWith({ ...PACEMAKER, 'etc/default/sbd': '' }))).toBeUndefined();
});

test("the timeout in effect is the watchdog's own", async () => {
  const root = await rootWith({
    ...SBD,
    'proc/20/fd/4': '->/dev/watchdog',
    'sys/class/watchdog/watchdog0/identity': 'i6300ESB timer\n',
    'sys/class/watchdog/watchdog0/timeout': '12\n',
  });
  expect(await readRunningSbd(root)).toEqual({
    watchdog: { device: '/dev/watchdog', identity: 'i6300ESB timer', is_software: false },
    ...{ watchdog_ms: 12_000, pacemaker_watchdog_ms: 10_000, has_disks: false },
  });
});

test('the identity is that of the device that sbd holds', async () => {
  const root = await rootWith({
    ...SBD,
    'proc/20/fd/4': '->/dev/watchdog1',
    'sys/class/watchdog/watchdog0/identity': 'iTCO_wdt\n',
    'sys/class/watchdog/watchdog1/identity': 'Software Watchdog\n',
  });
  expect((await readRunningSbd(root))?.watchdog?.is_software).toBe(true);
});

test.for([
  ['SBD_WATCHDOG_TIMEOUT=10\0', 10_000],
  ['SBD_OPTS=-n n1 -1 20\0SBD_WATCHDOG_TIMEOUT=10\0', 20_000],
  ['LANG=C\0', 5000],
] as const)("without a watchdog, Pacemaker's environment %j gives the timeout", async ([environ, ms]) => {
  const sbd = await readRunningSbd(await rootWith({ ...SBD, 'proc/30/environ': environ }));
  expect(sbd).toMatchObject({ watchdog: undefined, watchdog_ms: ms });
});

test.for([
  { 'proc/21/cmdline': 'sbd: watcher: /dev/sdb - slot: 0\0' },
  { 'proc/30/environ': 'SBD_DEVICE=/dev/sdb;/dev/sdc\0' },
])('%j shows a disk', async (files) => {
  expect((await readRunningSbd(await rootWith({ ...SBD, ...files })))?.has_disks).toBe(true);
});

test.for([
  ['#SBD_WATCHDOG_TIMEOUT=9\nSBD_DELAY_START=no\n', 5000, 0],
  ['SBD_WATCHDOG_TIMEOUT=5\n  SBD_WATCHDOG_TIMEOUT="15s"\nSBD_DELAY_START=1\n', 15_000, 30_000],
  ["SBD_WATCHDOG_TIMEOUT='10'\r\nSBD_DELAY_START=45", 10_000, 45_000],
] as const)('the file %j configures SBD', async ([text, watchdog_ms, start_delay_ms]) => {
  const root = await rootWith({
    'etc/sysconfig/sbd': text,
    'etc/systemd/system/multi-user.target.wants/corosync.service': '->/lib/systemd/system/corosync.service',
  });
  const file = '/etc/sysconfig/sbd';
  expect(await readConfiguredSbd(root)).toEqual({ file, watchdog_ms, start_delay_ms, starts_at_boot: true });
});
