// The utilization attributes that the agent gives a VM. Pure.
import { parameters } from './parameters.js';
import { pairsOf, type VmResource } from './resources.js';

export interface GuestSize {
  readonly vcpus: number;
  readonly memory_mib: number;
}

const ATTRIBUTES = [
  ['cpu', 'autoset_utilization_cpu', 'vcpus'],
  ['hv_memory', 'autoset_utilization_hv_memory', 'memory_mib'],
] as const;

type Switch = (typeof ATTRIBUTES)[number][1];
export type Utilization = readonly (readonly [name: string, value: string])[];

export function wantedUtilization(size: GuestSize, isEnabled: (parameter: Switch) => boolean): Utilization {
  return ATTRIBUTES.filter(([, parameter]) => isEnabled(parameter)).map(([name, , key]) => [
    name,
    String(size[key]),
  ]);
}

/** Leaves an existing value alone, because two nodes can have different versions of the domain XML. */
export function missingUtilization(vm: VmResource, size: GuestSize): Utilization {
  const isEnabled = (name: Switch) => {
    const parsed = parameters[name].kind.parse(vm.parameters.get(name) ?? parameters[name].fallback);
    return 'value' in parsed && parsed.value;
  };
  const present = pairsOf(vm.primitive, 'utilization');
  return wantedUtilization(size, isEnabled).filter(([name]) => !present.has(name));
}
