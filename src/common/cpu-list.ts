/** The size of the kernel's default CPU mask. */
const CPUS_MAX = 1024;

/** Parses a CPU or node list of libvirt or the kernel, such as `1-4,^3,6`. Returns undefined for an invalid or empty one. */
export function parseCpuList(text: string): number[] | undefined {
  const cpus = new Set<number>();
  for (const item of text.split(',')) {
    const [, isExcluded, from, to = from] = /^\s*(\^)?(\d+)\s*(?:-\s*(\d+)\s*)?$/.exec(item) ?? [];
    const [first, last] = [Number(from), Number(to)];
    if (!(first <= last && last < CPUS_MAX)) return undefined;
    for (let cpu = first; cpu <= last; cpu += 1) cpus[isExcluded ? 'delete' : 'add'](cpu);
  }
  return cpus.size > 0 ? [...cpus].sort((one, other) => one - other) : undefined;
}
