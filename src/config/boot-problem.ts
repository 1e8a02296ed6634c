import { messageOf } from '../common/error.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { readVm } from './read-config.js';
import { replicatedDisks } from './replicated-disks.js';

/** Returns why the domain XML and the parameters do not describe a guest, if they do not. Does not access the disks. */
export async function bootProblem(values: ParameterValues): Promise<string | undefined> {
  try {
    replicatedDisks(await readVm(values.config, { qemu_commandline: values.allow_qemu_commandline }), values);
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}
