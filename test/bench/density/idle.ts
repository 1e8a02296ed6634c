// Measures what idle guests cost.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lab } from '../../lab/lab.js';
import { listProcesses } from './processes.js';
import { cpuSeconds, memoryMib, usageOf, type Part, type Usage } from './usage.js';

/** The CPU time of a protected VM on its nodes. The witness and the cluster's daemons serve all VMs. */
export const VM_CPU: readonly Part[] = ['actions', 'supervisors', 'children', 'engines', 'qemu'];
/** The processes of a protected VM that keep their memory. */
export const VM_MEMORY: readonly Part[] = ['supervisors', 'engines', 'qemu'];

/** Both figures are per VM, for all hosts together. */
export interface IdleCost {
  /** Percent of one core. */
  readonly cpu_percent: Usage;
  /** Private memory without guest RAM, at the end of the period. */
  readonly memory_mib: Usage;
}

/** Observes a cluster with `vms` guests for `span_ms`. */
export async function measureIdleCost(lab: Lab, vms: number, span_ms: number): Promise<IdleCost> {
  const sample = () => ({ cpu_s: cpuSeconds(listProcesses(lab)), at_s: performance.now() / 1000 });
  const before = sample();
  await sleep(span_ms);
  const after = sample();
  const seconds = after.at_s - before.at_s;
  const memory_mib = memoryMib(lab);
  return {
    cpu_percent: usageOf((part) => (100 * (after.cpu_s[part] - before.cpu_s[part])) / seconds / vms),
    memory_mib: usageOf((part) => memory_mib[part] / vms),
  };
}
