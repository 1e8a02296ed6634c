import { readFile, readdir, readlink, rename, writeFile } from 'node:fs/promises';
import * as v from 'valibot';
import type { ResourcePaths } from '../common/paths.js';
import { identify, type ProcessIdentity } from '../common/process-identity.js';

const identity = v.strictObject({
  pid: v.pipe(v.number(), v.integer(), v.minValue(1)),
  start_time: v.number(),
});
const processRecord = v.strictObject({
  supervisor: v.optional(identity),
  engine: v.optional(identity),
  qemu: v.optional(identity),
  /** The instance was promoted. Monitor needs this when all processes are dead. */
  promoted: v.boolean(),
  /** The monotonic time of an early resume whose promote is still pending. */
  ahead_since: v.optional(v.number()),
  /** Shared disks were hung at the last engine status. */
  writes_late: v.optional(v.boolean()),
});
export type ProcessRecord = v.InferOutput<typeof processRecord>;

/** Needs no fsync, because neither the run directory nor the processes survive a reboot. */
export async function writeProcessRecord(paths: ResourcePaths, record: ProcessRecord): Promise<void> {
  const temporary = `${paths.processes}.new`;
  await writeFile(temporary, JSON.stringify(record), { mode: 0o600 });
  await rename(temporary, paths.processes);
}

/** @returns an empty record if the file is missing or invalid, so that `stop` can continue */
export async function readProcessRecord(paths: ResourcePaths): Promise<ProcessRecord> {
  try {
    return v.parse(processRecord, JSON.parse(await readFile(paths.processes, 'utf8')));
  } catch {
    return { promoted: false };
  }
}

/**
 * Finds the resource's processes by command line, for use when the record is missing. Searches only this mount
 * namespace, because the same paths in another container belong to another node.
 */
export async function findProcesses(
  paths: ResourcePaths,
  kind?: 'supervisor' | 'engine',
): Promise<readonly ProcessIdentity[]> {
  const here = await readlink('/proc/self/ns/mnt').catch(() => undefined);
  const found: ProcessIdentity[] = [];
  for (const entry of await readdir('/proc')) {
    const pid = Number(entry);
    if (!Number.isInteger(pid) || pid === process.pid) continue;
    const argv = (await readFile(`/proc/${entry}/cmdline`, 'utf8').catch(() => '')).split('\0');
    const ours =
      (kind !== 'engine' && hasPair(argv, 'supervise', paths.run_dir)) ||
      (kind !== 'supervisor' && hasPair(argv, '--spec', paths.spec));
    if (!ours || (await readlink(`/proc/${entry}/ns/mnt`).catch(() => undefined)) !== here) continue;
    const process_ = identify(pid);
    if (process_) found.push(process_);
  }
  return found;
}

/**
 * Finds the engine's qemu-storage-daemon processes. They exit with the engine unless they are blocked in a write.
 * Such a write could reach the disk after a failover.
 */
export async function storageDaemons({ run_dir }: ResourcePaths): Promise<readonly ProcessIdentity[]> {
  const files = await readdir(run_dir).catch(() => []);
  const found = files
    .filter((name) => /^disk-\d+\.pid$/.test(name))
    .map(async (name) => {
      const file = `${run_dir}/${name}`;
      const pid = Number(await readFile(file, 'utf8').catch(() => ''));
      if (!Number.isInteger(pid) || pid <= 0) return undefined;
      const read = (what: string) => readFile(`/proc/${pid}/${what}`, 'utf8').catch(() => '');
      const argv = (await read('cmdline')).split('\0');
      // The pid may have been reused. An exiting daemon with one thread blocked in a write has a name but no command
      // line.
      const isDaemon =
        hasPair(argv, '--pidfile', file) ||
        (argv.length === 1 && (await read('comm')).startsWith('qemu-storage'));
      return isDaemon ? identify(pid) : undefined;
    });
  return (await Promise.all(found)).filter((daemon) => daemon !== undefined);
}

function hasPair(argv: readonly string[], first: string, second: string): boolean {
  const index = argv.indexOf(first);
  return index > 0 && argv[index + 1] === second;
}

/** Lists the direct children of a process. This finds QEMU before the engine has reported its pid. */
export async function childrenOf(pid: number): Promise<readonly ProcessIdentity[]> {
  const tasks = await readdir(`/proc/${pid}/task`).catch(() => []);
  const lists = await Promise.all(
    tasks.map((task) => readFile(`/proc/${pid}/task/${task}/children`, 'utf8').catch(() => '')),
  );
  return lists
    .flatMap((list) => list.split(' '))
    .filter((text) => text !== '')
    .map((text) => identify(Number(text)))
    .filter((child) => child !== undefined);
}
