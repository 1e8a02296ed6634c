// Divides the CPU time and the memory of a test cluster's processes into parts.
import type { Lab } from '../../lab/lab.js';
import { GUEST_MIB } from './fleet.js';
import { listProcesses, privateMib, type Process } from './processes.js';

/** The parts and their titles. */
export const PARTS = {
  actions: 'monitors and other actions',
  supervisors: 'supervisors',
  children: "supervisors' children",
  engines: 'engines',
  qemu: 'QEMU',
  libvirt: 'libvirtd',
  witness: 'witness',
  cluster: 'Corosync and Pacemaker',
} as const;
export type Part = keyof typeof PARTS;
export type Usage = Readonly<Record<Part, number>>;

export function usageOf(value: (part: Part) => number): Record<Part, number> {
  const parts = Object.keys(PARTS) as Part[];
  return Object.fromEntries(parts.map((part) => [part, value(part)])) as Record<Part, number>;
}

export function total(usage: Usage, parts: readonly Part[]): number {
  return parts.reduce((sum, part) => sum + usage[part], 0);
}

/** Where a process belongs. A process without a part serves only the test cluster or the benchmark. */
interface Role {
  readonly node: string | undefined;
  readonly own: Part | undefined;
  /** The part of its children, unless their names select another. */
  readonly below: Part | undefined;
}

const NO_ROLE: Role = { node: undefined, own: undefined, below: undefined };

function partByName({ name, args }: Process): Part | undefined {
  if (name.startsWith('qemu-system')) return 'qemu';
  if (name === 'kemari-engine') return 'engines';
  if (name === 'kemari' && args.includes('supervise')) return 'supervisors';
  if (name === 'kemari' && args.at(-1) === 'witness') return 'witness';
  if (name === 'libvirtd') return 'libvirt';
  return /^(?:pacemaker|corosync)/.test(name) ? 'cluster' : undefined;
}

function roleOf(process: Process, parent: Role): Role {
  const { name, args } = process;
  // A node's PID 1 adopts the processes that Kemari detaches. Its arguments are bash, the script and the node's name.
  if (name === 'boot.sh') return { node: args[2], own: undefined, below: 'children' };
  // Only kemari tune needs pcsd.
  if (name === 'pcsd') return NO_ROLE;
  const own = partByName(process) ?? parent.below;
  if (name === 'pacemaker-execd') return { node: parent.node, own, below: 'actions' };
  return { node: parent.node, own, below: own === 'supervisors' ? 'children' : own };
}

function withRoles(processes: readonly Process[]): (Process & Role)[] {
  const byPid = new Map(processes.map((one) => [one.pid, one]));
  const find = (one: Process | undefined): Role => (one ? roleOf(one, find(byPid.get(one.parent))) : NO_ROLE);
  return processes.map((one) => ({ ...one, ...find(one) }));
}

/**
 * The CPU time so far. A short-lived process counts in the same part while it runs and after it has exited.
 * @param node counts only the processes of this node
 */
export function cpuSeconds(processes: readonly Process[], node?: string): Usage {
  const cpu_s = usageOf(() => 0);
  for (const one of withRoles(processes)) {
    if (node !== undefined && one.node !== node) continue;
    if (one.own) cpu_s[one.own] += one.own_s;
    if (one.below) cpu_s[one.below] += one.reaped_s;
  }
  return cpu_s;
}

/** The private memory on all hosts, without guest RAM. */
export function memoryMib(lab: Lab): Usage {
  const memory_mib = usageOf(() => 0);
  for (const one of withRoles(listProcesses(lab)))
    if (one.own) memory_mib[one.own] += privateMib(lab, one, GUEST_MIB);
  return memory_mib;
}
