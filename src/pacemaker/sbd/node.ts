// Reads the state of SBD on this node. It never opens a watchdog device and never runs sbd, because either can arm the watchdog.
import { readdir, readFile, readlink } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { variableOf } from '../../common/environment-file.js';
import { isYes } from '../cib.js';
import { timeOf } from '../fencing-settings.js';

/** Debian's and RHEL's. */
const FILES = ['/etc/default/sbd', '/etc/sysconfig/sbd'] as const;
const ENABLED_LINK = '/etc/systemd/system/multi-user.target.wants/corosync.service';
/** SBD_WATCHDOG_TIMEOUT_DEFAULT of sbd. */
const DEFAULT_WATCHDOG_MS = 5000;
/** The identity of the driver softdog. */
const SOFTDOG = 'Software Watchdog';

export interface Watchdog {
  /** `/dev/watchdog`. */
  readonly device: string;
  /** The driver's name for it. Undefined if the kernel lacks CONFIG_WATCHDOG_SYSFS. */
  readonly identity: string | undefined;
  readonly is_software: boolean;
}

/** What is in effect. */
export interface RunningSbd {
  /** The device that sbd holds open. */
  readonly watchdog: Watchdog | undefined;
  readonly watchdog_ms: number;
  /** SBD_WATCHDOG_TIMEOUT in Pacemaker's environment, or 0 if it is not set there. */
  readonly pacemaker_watchdog_ms: number;
  readonly has_disks: boolean;
}

/** What the next start of the cluster on this node uses. */
export interface ConfiguredSbd {
  readonly file: string;
  readonly watchdog_ms: number;
  /** The effect of SBD_DELAY_START without a disk. */
  readonly start_delay_ms: number;
  readonly starts_at_boot: boolean;
}

/** Undefined if the file is missing or its process has ended. */
const read = (...path: readonly string[]): Promise<string | undefined> =>
  readFile(join(...path), 'utf8').catch(() => undefined);

/** sbd ignores a fraction of a second. */
function watchdogTimeoutOf(settings: string | undefined): number {
  const option = /(?:^|\s)-1\s*(\d+)/.exec(variableOf(settings, 'SBD_OPTS') ?? '')?.[1];
  const timeout_ms = timeOf(option ?? variableOf(settings, 'SBD_WATCHDOG_TIMEOUT'));
  return Math.floor(timeout_ms / 1000) * 1000 || DEFAULT_WATCHDOG_MS;
}

/**
 * Needs root, and reads one file of every process.
 * @returns undefined if sbd does not run
 */
export async function readRunningSbd(root = '/'): Promise<RunningSbd | undefined> {
  const processes = await findProcesses(join(root, 'proc'));
  const inquisitor = processes.find(({ title }) => title.startsWith('sbd: inquisitor'));
  if (!inquisitor) return undefined;
  // sbd overwrites its own environment (set_proc_title). pacemaker.service reads the same file, and starts right after sbd.
  const pacemaker = processes.find(({ name }) => name === 'pacemakerd');
  const environment = pacemaker && (await read(pacemaker.folder, 'environ'))?.replaceAll('\0', '\n');
  const settings = environment?.replaceAll(/^(\w+)=(.*)$/gm, '$1="$2"');
  const device = await findWatchdog(inquisitor.folder);
  // /dev/watchdog is another name for the first watchdog.
  const attribute = async (name: string): Promise<string | undefined> =>
    device && (await read(root, 'sys/class/watchdog', basename(device).replace(/g$/, 'g0'), name))?.trim();
  const identity = await attribute('identity');
  return {
    watchdog: device === undefined ? undefined : { device, identity, is_software: identity === SOFTDOG },
    watchdog_ms: timeOf(await attribute('timeout')) || watchdogTimeoutOf(settings),
    pacemaker_watchdog_ms: timeOf(variableOf(settings, 'SBD_WATCHDOG_TIMEOUT')),
    // The servant of a disk that has failed runs only now and then.
    has_disks:
      processes.some(({ title }) => title.startsWith('sbd: watcher: /')) ||
      (variableOf(settings, 'SBD_DEVICE') ?? '').trim() !== '',
  };
}

interface Process {
  readonly folder: string;
  readonly name: string;
  readonly title: string;
}

async function findProcesses(proc: string): Promise<Process[]> {
  const found: Process[] = [];
  for (const pid of (await readdir(proc)).filter((entry) => /^\d+$/.test(entry))) {
    const folder = join(proc, pid);
    // Reading the command line of a process that hangs in the kernel can block. Reading its name cannot.
    const name = (await read(folder, 'comm'))?.trim();
    if (name === 'sbd' || name === 'pacemakerd')
      found.push({ folder, name, title: (await read(folder, 'cmdline')) ?? '' });
  }
  return found;
}

async function findWatchdog(folder: string): Promise<string | undefined> {
  const descriptors = await readdir(join(folder, 'fd')).catch(() => []);
  const files = await Promise.all(descriptors.map((fd) => readlink(join(folder, 'fd', fd)).catch(() => '')));
  return files.find((file) => /^\/dev\/watchdog\d*$/.test(file));
}

/** @returns undefined if SBD is not installed */
export async function readConfiguredSbd(root = '/'): Promise<ConfiguredSbd | undefined> {
  for (const file of FILES) {
    const settings = await read(root, file);
    if (settings === undefined) continue;
    const watchdog_ms = watchdogTimeoutOf(settings);
    const delay = variableOf(settings, 'SBD_DELAY_START');
    return {
      file,
      watchdog_ms,
      start_delay_ms: isYes(delay) ? 2 * watchdog_ms : timeOf(delay),
      starts_at_boot: (await readlink(join(root, ENABLED_LINK)).catch(() => '')) !== '',
    };
  }
  return undefined;
}
