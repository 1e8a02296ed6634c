// Advises <numatune> and pins on a host with several NUMA nodes. Automatic NUMA balancing skips guest RAM, so nothing else
// brings a guest's vCPUs and its RAM together.
import type { Vm } from '../domain/vm.js';
import type { NumaNode } from '../host/numa.js';
import type { Finding } from './finding.js';

export interface NumaVm extends Pick<Vm, 'memory_mib' | 'vcpus' | 'host_tuning'> {
  readonly id: string;
  /** The path of the domain XML. */
  readonly config: string;
}

/** The memory of each node that no VM has taken, in MiB. */
type Room = Map<NumaNode, number>;

/** Pure. */
export function examineNuma(host: string, nodes: readonly NumaNode[], vms: readonly NumaVm[]): Finding[] {
  if (nodes.length < 2) return [];
  const room: Room = new Map(nodes.map((node) => [node, node.memory_mib]));
  const isPlaced = (vm: NumaVm): boolean => configuredNodes(vm, nodes).length > 0;
  const unplaced = vms.filter((vm) => !isPlaced(vm)).sort((one, other) => other.memory_mib - one.memory_mib);
  return [...vms.filter(isPlaced), ...unplaced].flatMap((vm): Finding[] => {
    const chosen = isPlaced(vm) ? configuredNodes(vm, nodes) : emptiestNodes(vm, room);
    for (const node of chosen) room.set(node, (room.get(node) ?? 0) - vm.memory_mib / chosen.length);
    const edits = missingSettings(vm, chosen, chosen.length === nodes.length);
    if (edits.length === 0) return [];
    return [
      {
        about: `NUMA placement of ${vm.id} on ${host}`,
        verdict: 'good',
        note: true,
        says: `this host has ${nodes.length} NUMA nodes, and the guest's vCPUs can run far from its RAM`,
        remedy: `in ${vm.config} on ${host}, ${edits.join(' and ')}, then disable and enable the resource`,
      },
    ];
  });
}

function pinnedCpus({ host_tuning }: NumaVm): number[] {
  return host_tuning?.vcpus.flatMap(({ cpus }) => cpus ?? []) ?? [];
}

/** The nodes that the domain XML names, or else those of its pins. */
function configuredNodes(vm: NumaVm, nodes: readonly NumaNode[]): NumaNode[] {
  const named = vm.host_tuning?.numa?.nodes;
  const pinned = pinnedCpus(vm);
  return nodes.filter(({ id, cpus }) => named?.includes(id) ?? cpus.some((cpu) => pinned.includes(cpu)));
}

/** As many nodes as the guest's RAM and vCPUs need. */
function emptiestNodes({ memory_mib, vcpus }: NumaVm, room: Room): NumaNode[] {
  const chosen: NumaNode[] = [];
  let room_mib = 0;
  for (const [node, mib] of [...room].sort(([, one], [, other]) => other - one)) {
    chosen.push(node);
    room_mib += mib;
    if (room_mib >= memory_mib && chosen.flatMap(({ cpus }) => cpus).length >= vcpus) break;
  }
  return chosen;
}

/** A guest that spans the whole host gains nothing from pins. */
function missingSettings(vm: NumaVm, chosen: readonly NumaNode[], spansHost: boolean): string[] {
  const mode = chosen.length > 1 ? 'interleave' : 'preferred';
  const nodeset = formatList(chosen.map(({ id }) => id));
  const cpuset = formatList(chosen.flatMap(({ cpus }) => cpus));
  const edits: string[] = [];
  if (!vm.host_tuning?.numa)
    edits.push(`set <numatune><memory mode='${mode}' nodeset='${nodeset}'/></numatune>`);
  if (pinnedCpus(vm).length === 0 && !spansHost)
    edits.push(`give <vcpu> the attributes placement='static' cpuset='${cpuset}'`);
  return edits;
}

/** Writes libvirt's list format, such as `0-3,8`. */
function formatList(numbers: readonly number[]): string {
  const all = new Set(numbers);
  const starts = [...all].filter((one) => !all.has(one - 1)).sort((one, other) => one - other);
  const ranges = starts.map((first) => {
    let last = first;
    while (all.has(last + 1)) last += 1;
    return last === first ? `${first}` : `${first}-${last}`;
  });
  return ranges.join(',');
}
