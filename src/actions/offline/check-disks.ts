// Tells another node whether the replicated disks of this stopped node still have their data.
import { attributeName } from '../../common/node-attributes.js';
import { enginePath, type Environment, type ResourcePaths } from '../../common/paths.js';
import { readVm } from '../../config/read-config.js';
import { inspectDiskReplicas, replicatedDisks } from '../../config/replicated-disks.js';
import { readParameters } from '../../pacemaker/parameters.js';
import { queryAttribute, setPrivateAttribute } from '../../pacemaker/tools.js';
import { readCopies } from '../../state/disk-copies.js';
import { nodeOf } from '../node.js';

/** The result of a check. `missing`: a disk is unreadable or has lost its data, or all disks are blank. */
export type DiskCheck = 'present' | 'missing';

export const CHECK_REQUESTED = 'requested';

/** Never throws. Reads the disks only on request, because they may hang. */
export async function answerDiskCheck(paths: ResourcePaths, env: Environment): Promise<void> {
  try {
    const [attribute, node] = [attributeName('disk_check', paths.resource), await nodeOf(env)];
    if ((await queryAttribute(attribute, node)) !== CHECK_REQUESTED) return;
    await setPrivateAttribute(attribute, node, await checkDisks(paths, env).catch(() => 'missing'));
  } catch {
    // This is safe: without an answer, the other node keeps its copy.
  }
}

async function checkDisks(paths: ResourcePaths, env: Environment): Promise<DiskCheck> {
  const values = readParameters(env);
  const vm = await readVm(values.config, { qemu_commandline: values.allow_qemu_commandline });
  const disks = replicatedDisks(vm, values);
  const copies = await readCopies(paths, enginePath(env));
  let blank = 0;
  for (const name of disks) {
    if ((await inspectDiskReplicas(vm, new Set([name]))) !== 'blank') continue;
    if (copies.some((copy) => copy.name === name && copy.has_content)) return 'missing';
    blank += 1;
  }
  return blank > 0 && blank === disks.size ? 'missing' : 'present';
}
