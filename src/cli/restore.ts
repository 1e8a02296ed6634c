// `kemari restore`.
import type { Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { readConfiguredVm, requireRoot } from '../disks/configured-vm.js';
import { recordRestore } from '../disks/record-event.js';
import { restore } from '../disks/restore.js';
import { absolute } from './directory-argument.js';
import { withProgress } from './progress.js';

export async function restoreCommand(
  given: {
    readonly resource: string;
    readonly directory: string;
    readonly selected: readonly string[];
    readonly force: boolean;
    readonly json: boolean;
  },
  env: Environment,
): Promise<number> {
  const directory = absolute(given.directory);
  requireRoot('restore');
  const vm = await readConfiguredVm(given.resource, env);
  const { backup, disks, kept } = await withProgress(async (report, signal) => {
    const result = await restore(
      vm,
      { directory, selected: given.selected, force: given.force, signal },
      report,
    );
    await recordRestore(vm, directory, result.disks, report);
    return result;
  });
  const [{ resource }, { node }, { time }] = [vm.paths, vm, backup];
  const text = [
    `Restored ${disks.join(', ')} of ${resource} to the state of ${time}.`,
    ...(kept.length > 0 ? [`Left ${kept.join(', ')} unchanged.`] : []),
    `To boot the guest on ${node}, run: pcs resource enable ${vm.clone}`,
  ].join('\n');
  writeAll(1, `${given.json ? JSON.stringify({ resource, node, time, disks }) : text}\n`);
  return 0;
}
