import type { Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { readConfiguredVm, requireRoot } from '../disks/configured-vm.js';
import { exportTpm } from '../disks/export-tpm.js';

/** `kemari export-tpm` */
export async function exportTpmCommand(resource: string, env: Environment): Promise<number> {
  requireRoot('export-tpm');
  const vm = await readConfiguredVm(resource, env);
  const { file, previous } = await exportTpm(vm);
  const lines = [
    `Wrote the TPM state of ${vm.paths.resource} to ${file}.`,
    ...(previous === null ? [] : [`libvirt's earlier state is now ${previous}.`]),
    `After you delete the resource, remove ${vm.vm.tpm?.path ?? ''} on every node.`,
  ];
  writeAll(1, `${lines.map(printable).join('\n')}\n`);
  return 0;
}
