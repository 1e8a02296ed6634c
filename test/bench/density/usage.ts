// Samples the CPU time and memory of a test cluster's processes, by component. See proc(5).
import type { Lab } from '../../lab/lab.js';

/** `actions` are the OCF actions. `cluster` is Corosync and Pacemaker. `plain` is the QEMU without Kemari. */
export const COMPONENTS = ['qemu', 'engine', 'supervisor', 'actions', 'cluster', 'plain'] as const;
export type Component = (typeof COMPONENTS)[number];
export type Usage = Readonly<Record<Component, number>>;

/** Clock ticks of /proc/PID/stat per second (USER_HZ of x86). */
const TICKS_PER_SECOND = 100;
/** The name of the unprotected guest's TAP device, which identifies its QEMU. */
export const PLAIN_TAP = 'plain';

/** Prints one line per process: whether it is the unprotected QEMU, its PSS in KiB if `$1` is set, and its stat file. */
const LIST = `
  for my $dir (glob '/proc/[0-9]*') {
    my $read = sub { local $/; open(my $file, '<', "$dir/$_[0]") or return ''; <$file> // '' };
    my $stat = $read->('stat') or next;
    my ($pss) = $ARGV[0] ? $read->('smaps_rollup') =~ /^Pss: +(\\d+)/m : ();
    print $read->('cmdline') =~ /,ifname=${PLAIN_TAP},/ ? 1 : 0, ' ', $pss // 0, ' ', $stat;
  }`;

function componentOf(name: string, isPlain: boolean): Component | undefined {
  if (name.startsWith('qemu-system')) return isPlain ? 'plain' : 'qemu';
  if (name === 'kemari-engine') return 'engine';
  if (name === 'kemari') return 'supervisor';
  return name.startsWith('pacemaker') || name === 'corosync' ? 'cluster' : undefined;
}

export function usageOf(value: (component: Component) => number): Usage {
  return Object.fromEntries(COMPONENTS.map((one) => [one, value(one)])) as Record<Component, number>;
}

/** Sums the process list by component. CPU time includes reaped children, and those of the executor are the actions. */
export function parseUsage(list: string): { readonly cpu_seconds: Usage; readonly memory_mib: Usage } {
  const [cpu_seconds, memory_mib] = [{ ...usageOf(() => 0) }, { ...usageOf(() => 0) }];
  for (const [, plain, pss, name = '', rest = ''] of list.matchAll(/^([01]) (\d+) \d+ \((.*)\) (.*)$/gm)) {
    const component = componentOf(name, plain === '1');
    if (component === undefined) continue;
    const [user = NaN, system = NaN, childUser = NaN, childSystem = NaN] = rest
      .split(' ')
      .slice(11)
      .map(Number);
    cpu_seconds[component] += (user + system) / TICKS_PER_SECOND;
    cpu_seconds[name === 'pacemaker-execd' ? 'actions' : component] +=
      (childUser + childSystem) / TICKS_PER_SECOND;
    memory_mib[component] += Number(pss) / 1024;
  }
  return { cpu_seconds, memory_mib };
}

async function listProcesses(lab: Lab, withMemory: boolean): Promise<string> {
  const lists = lab.nodes.map((node) => lab.node(node).run(['perl', '-e', LIST, withMemory ? '1' : '0']));
  return (await Promise.all(lists)).join('\n');
}

/** The CPU seconds that all nodes have used so far. */
export async function cpuSeconds(lab: Lab): Promise<Usage> {
  return parseUsage(await listProcesses(lab, false)).cpu_seconds;
}

/** The same for the processes with one name. */
export async function cpuSecondsOf(lab: Lab, name: string): Promise<number> {
  const lines = (await listProcesses(lab, false)).split('\n').filter((line) => line.includes(` (${name}) `));
  if (lines.length === 0) throw new Error(`no node runs ${name}`);
  return Object.values(parseUsage(lines.join('\n')).cpu_seconds).reduce((sum, seconds) => sum + seconds);
}

/** The proportional set size (PSS) on all nodes, including guest RAM. */
export async function memoryMib(lab: Lab): Promise<Usage> {
  return parseUsage(await listProcesses(lab, true)).memory_mib;
}
