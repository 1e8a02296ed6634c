// Reads QEMU's counters and its VNC port from /proc. See proc(5). A process that has just exited has none.
import { readdir, readFile, readlink } from 'node:fs/promises';
import type { Interface } from '../domain.js';
import type { InterfaceUsage, ProcessUsage, Traffic } from '../hypervisor.js';

/** Both are fixed on x86-64. */
const TICK_NS = 10_000_000;
const PAGE_KIB = 4;

const read = (path: string) => readFile(path, 'utf8').catch(() => '');
const entriesOf = (path: string) => readdir(path).catch((): string[] => []);

function parseStat(stat: string) {
  // The fields after the command name begin with number 3.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const field = (number: number) => Number(fields[number - 3] ?? 0);
  return { user_ns: field(14) * TICK_NS, system_ns: field(15) * TICK_NS, resident_kib: field(24) * PAGE_KIB };
}

export async function processUsage(pid: number): Promise<ProcessUsage> {
  const tasks = await entriesOf(`/proc/${pid}/task`);
  const threads = await Promise.all(tasks.map((task) => read(`/proc/${pid}/task/${task}/stat`)));
  const vcpus = threads.flatMap((stat): [number, number][] => {
    const number = /^\d+ \(CPU (\d+)\//.exec(stat)?.[1];
    const { user_ns, system_ns } = parseStat(stat);
    return number === undefined ? [] : [[Number(number), user_ns + system_ns]];
  });
  const vcpu_ns = new Map(vcpus.sort(([one], [other]) => one - other));
  return { ...parseStat(await read(`/proc/${pid}/stat`)), vcpu_ns };
}

/** @param table the contents of /proc/net/dev. Pure. */
export function parseInterfaceUsage(
  table: string,
  wanted: readonly Interface[],
): Map<string, InterfaceUsage> {
  const rows = table.split('\n').map((line) => line.trim().split(/[:\s]+/));
  const entries = wanted.flatMap(({ name, is_tap }): [string, InterfaceUsage][] => {
    const row = rows.find(([device]) => device === name);
    if (!row) return [];
    const at = (index: number) => Number(row[index]);
    const traffic = (first: number): Traffic => [at(first), at(first + 1), at(first + 2), at(first + 3)];
    const [inbound, outbound] = [traffic(1), traffic(9)];
    return [[name, is_tap ? { received: outbound, sent: inbound } : { received: inbound, sent: outbound }]];
  });
  return new Map(entries);
}

export async function interfaceUsage(wanted: readonly Interface[]): Promise<Map<string, InterfaceUsage>> {
  return parseInterfaceUsage(await read('/proc/net/dev'), wanted);
}

/** The port of the only TCP socket on which QEMU listens. */
export async function vncListener(pid: number): Promise<number | undefined> {
  const descriptors = await entriesOf(`/proc/${pid}/fd`);
  const targets = await Promise.all(
    descriptors.map((fd) => readlink(`/proc/${pid}/fd/${fd}`).catch(() => '')),
  );
  const tables = await Promise.all(['tcp', 'tcp6'].map((name) => read(`/proc/${pid}/net/${name}`)));
  for (const line of tables.join('').split('\n')) {
    const [, local, , state, , , , , , inode] = line.trim().split(/\s+/);
    if (state === '0A' && targets.includes(`socket:[${inode ?? ''}]`))
      return Number.parseInt(local?.split(':')[1] ?? '', 16);
  }
  return undefined;
}
