// Reads the processes of a test cluster from /proc. It starts no process, so a sample is on time on a busy machine.
// See proc_pid_stat(5) and proc_pid_smaps(5).
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../lab/lab.js';

/** Clock ticks of /proc/PID/stat per second (USER_HZ of x86). */
const TICKS_PER_SECOND = 100;

export interface Process {
  readonly pid: number;
  readonly parent: number;
  /** The first 15 characters of the program's name. */
  readonly name: string;
  readonly args: readonly string[];
  /** The CPU time of all its threads. */
  readonly own_s: number;
  /** The CPU time of the children that it has waited for, and of their descendants. */
  readonly reaped_s: number;
}

export function parseProcess(stat: string, cmdline: string): Process {
  const [, pid, name, rest] = /^(\d+) \((.*)\) (.*)$/s.exec(stat) ?? [];
  if (name === undefined || rest === undefined) throw new Error(`failed to parse the process status ${stat}`);
  const fields = rest.split(' ').map(Number);
  /** Takes the number that the manual page gives the field. */
  const field = (number: number): number => fields[number - 3] ?? NaN;
  return {
    pid: Number(pid),
    parent: field(4),
    name,
    args: cmdline.split('\0').slice(0, -1),
    own_s: (field(14) + field(15)) / TICKS_PER_SECOND,
    reaped_s: (field(16) + field(17)) / TICKS_PER_SECOND,
  };
}

/** Returns undefined if the process has exited. */
function readOf(lab: Lab, pid: number, file: string): string | undefined {
  try {
    return readFileSync(join(lab.procfs, String(pid), file), 'utf8');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ESRCH') return undefined;
    throw error;
  }
}

/** The processes of the hub and of all nodes. */
export function listProcesses(lab: Lab): Process[] {
  const pids = readdirSync(lab.procfs).map(Number).filter(Number.isInteger);
  return pids.flatMap((pid) => {
    const cmdline = readOf(lab, pid, 'cmdline');
    const stat = readOf(lab, pid, 'stat');
    return stat === undefined || cmdline === undefined ? [] : [parseProcess(stat, cmdline)];
  });
}

/**
 * Sums the anonymous pages of a process, without guest RAM. Under Kemari, that RAM is shared memory, and has no such
 * pages. Under libvirt, it is the anonymous mapping of its size that QEMU has marked with MADV_DONTFORK.
 */
export function parsePrivateMib(smaps: string, guest_mib: number): number {
  const mappings = smaps.matchAll(/^Size: +(\d+) kB$.*?^Anonymous: +(\d+) kB$.*?^VmFlags:(.*?)$/gms);
  let private_kib = 0;
  for (const [, size_kib, anonymous_kib, flags = ''] of mappings) {
    const isGuestRam = Number(size_kib) === guest_mib * 1024 && flags.split(' ').includes('dc');
    if (!isGuestRam) private_kib += Number(anonymous_kib);
  }
  return private_kib / 1024;
}

/** See `parsePrivateMib`. A process that has exited has no memory. */
export function privateMib(lab: Lab, { pid }: Process, guest_mib: number): number {
  return parsePrivateMib(readOf(lab, pid, 'smaps') ?? '', guest_mib);
}
