import type { Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { readConfiguredVm, requireRoot } from '../disks/configured-vm.js';
import { invalidate } from '../disks/invalidate.js';

export interface InvalidateOptions {
  readonly resource: string;
  readonly force: boolean;
  readonly json: boolean;
}

/** `kemari invalidate` */
export async function invalidateCommand(given: InvalidateOptions, env: Environment): Promise<number> {
  requireRoot('invalidate');
  const vm = await readConfiguredVm(given.resource, env);
  const { disks, source } = await invalidate(vm, given.force);
  const [{ resource }, { node }] = [vm.paths, vm];
  const text = [
    `Invalidated ${disks.join(', ')} of ${resource} on ${node}.`,
    source === null
      ? 'This node now counts as new, with blank disks.'
      : `Let ${resource} start on ${node} again. It then receives a full copy from ${source}.`,
  ].join('\n');
  writeAll(1, `${given.json ? JSON.stringify({ resource, node, disks, source }) : text}\n`);
  return 0;
}
