import type { Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { readConfiguredVm, requireRoot } from '../disks/configured-vm.js';
import { invalidate } from '../disks/invalidate.js';
import { nameOfSource } from '../domain/disk-source.js';

export interface InvalidateOptions {
  readonly resource: string;
  readonly force: boolean;
  readonly json: boolean;
}

/** `kemari invalidate` */
export async function invalidateCommand(given: InvalidateOptions, env: Environment): Promise<number> {
  requireRoot('invalidate');
  const vm = await readConfiguredVm(given.resource, env);
  const { disks: discarded, source, is_active } = await invalidate(vm, given.force);
  const [{ resource }, { node }] = [vm.paths, vm];
  const disks = discarded.map(({ name }) => name);
  const named = discarded.map((disk) => `${disk.name} (${printable(nameOfSource(disk.source))})`);
  const next = is_active
    ? `${node} receives a full copy from ${source ?? ''} at the next attempt, within 30 s.`
    : `Let ${resource} start on ${node} again. It then receives a full copy from ${source ?? ''}.`;
  const text = [
    `Invalidated ${named.join(', ')} of ${resource} on ${node}.`,
    source === null ? 'This node now counts as new, with blank disks.' : next,
  ].join('\n');
  writeAll(1, `${given.json ? JSON.stringify({ resource, node, disks, source }) : text}\n`);
  return 0;
}
