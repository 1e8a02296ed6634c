import type { Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { readConfiguredVm, requireRoot } from '../disks/configured-vm.js';
import { forceBoot } from '../disks/force-boot.js';

export interface ForceBootOptions {
  readonly resource: string;
  readonly dry_run: boolean;
  readonly json: boolean;
  /** See {@link forceBoot}. */
  readonly discardReplica?: () => Promise<void>;
}

/** `kemari force-boot` */
export async function forceBootCommand(given: ForceBootOptions, env: Environment): Promise<number> {
  requireRoot('force-boot');
  const vm = await readConfiguredVm(given.resource, env);
  const { dry_run } = given;
  const forced = await forceBoot(vm, dry_run, given.discardReplica);
  const [{ resource }, { node }] = [vm.paths, vm];
  const { absent, losses } = forced;
  const configuration = `The cluster configuration on ${node} replaces that of a returning node.`;
  const lines = [
    ...(losses.length > 0 ? losses : ['No other node has data that this node lacks.']),
    ...(absent.length > 0 ? [configuration] : []),
    dry_run
      ? `Nothing was changed. Without --dry-run, ${resource} boots from the disks on ${node}.`
      : `Pacemaker boots ${resource} from the disks on ${node} as soon as the resource may run there.`,
  ];
  const text = given.json
    ? JSON.stringify({ resource, node, dry_run, ...forced })
    : lines.map(printable).join('\n');
  writeAll(1, `${text}\n`);
  return 0;
}
