// Reads the CPU time and the sleeps of a QEMU process from /proc.
import type { Place } from '../../lab/place.js';

export interface QemuUsage {
  /** The CPU time of all threads. */
  readonly cpu_us: number;
  /** The voluntary context switches of the main thread. */
  readonly sleeps: number;
}

/** Parses the `schedstat` of each thread, followed by the `status` of the main thread. */
export function parseQemuUsage(text: string): QemuUsage {
  const threads_ns = [...text.matchAll(/^(\d+) \d+ \d+$/gm)].map(([, run_ns]) => Number(run_ns));
  const sleeps = /^voluntary_ctxt_switches:\s+(\d+)$/m.exec(text)?.[1];
  if (threads_ns.length === 0 || sleeps === undefined)
    throw new Error('/proc has no scheduler statistics for QEMU; use a kernel with CONFIG_SCHED_INFO');
  return { cpu_us: threads_ns.reduce((sum, run_ns) => sum + run_ns, 0) / 1000, sleeps: Number(sleeps) };
}

/** Uses `schedstat`, because `stat` counts in ticks of 10 ms. */
export async function qemuUsage(host: Place, pid: number): Promise<QemuUsage> {
  const script = 'cat /proc/"$1"/task/*/schedstat /proc/"$1"/status';
  return parseQemuUsage(await host.run(['bash', '-c', script, 'usage', String(pid)]));
}
