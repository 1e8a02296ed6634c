// The host's NUMA nodes, from the kernel's ABI/stable/sysfs-devices-node.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseCpuList } from '../common/cpu-list.js';

export interface NumaNode {
  readonly id: number;
  readonly cpus: readonly number[];
  readonly memory_mib: number;
}

/** The nodes that have both CPUs and memory. A kernel without NUMA support has none. */
export async function readNumaNodes(directory = '/sys/devices/system/node'): Promise<NumaNode[]> {
  const read = (path: string): Promise<string> => readFile(join(directory, path), 'utf8').catch(() => '');
  const nodes: NumaNode[] = [];
  for (const id of parseCpuList(await read('has_memory')) ?? []) {
    const cpus = parseCpuList(await read(`node${id}/cpulist`));
    const kib = /\bMemTotal:\s+(\d+) kB/.exec(await read(`node${id}/meminfo`))?.[1];
    if (cpus && kib !== undefined) nodes.push({ id, cpus, memory_mib: Math.floor(Number(kib) / 1024) });
  }
  return nodes;
}
