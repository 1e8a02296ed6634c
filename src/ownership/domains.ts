// Reads the domain XML of other resources on this node.
import { bounded } from '../common/bounded.js';
import { limits } from '../common/limits.js';
import { readVm } from '../config/read-config.js';
import type { Vm } from '../domain/vm.js';
import { valuesOf } from '../pacemaker/parameter-texts.js';
import type { VmResource } from '../pacemaker/resources.js';

export interface ResourceDomain {
  readonly resource: string;
  readonly config: string;
  readonly vm: Vm;
}

/** Returns undefined if this node has no usable domain XML for the resource. */
export async function readDomainOf({ id, parameters }: VmResource): Promise<ResourceDomain | undefined> {
  try {
    const { config } = valuesOf(id, { config: parameters.get('config') });
    const vm = await bounded(
      `reading ${config}`,
      readVm(config, { qemu_commandline: true }),
      limits.host_probe_ms,
    );
    return { resource: id, config, vm };
  } catch {
    return undefined;
  }
}
