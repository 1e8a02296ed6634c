// Collects the evidence about the disks that a restore does not write.
import { hasChangedSinceClose } from '../actions/offline/publish-replaced.js';
import { AgentError, systemCodeOf } from '../common/error.js';
import type { FencingConstraint } from '../pacemaker/fencing-constraint.js';
import type { NodeStates } from '../state/attribute.js';
import { readCopies } from '../state/disk-copies.js';
import { DurableStore, initialState } from '../state/durable-state.js';
import { isForced, readForcedBoot } from '../state/forced-boot.js';
import { readUnfinishedRestore } from '../state/restore-marker.js';
import { forcedBootAttribute, syncPointsAttribute } from '../supervisor/boot/attributes.js';
import { journalAttribute } from '../supervisor/journal/attributes.js';
import { engineOf, type ConfiguredVm, type NamedDisk } from './configured-vm.js';
import { whyNotKept, type KeptDisk } from './decide-kept-disks.js';
import { inconsistentNodes } from './node-states.js';

/** Changes nothing. @throws AgentError refused unless this node has the newest, consistent state of `disks` */
export async function checkKeptDisks(
  vm: ConfiguredVm,
  disks: readonly NamedDisk[],
  peer_disks: NodeStates,
  constraint: FencingConstraint | undefined,
): Promise<void> {
  if (disks.length === 0) return;
  const { paths, clone, node: me } = vm;
  const { resource } = paths;
  const durable = (await new DurableStore(paths).load()) ?? initialState(vm.vm.uuid);
  const forced = await readForcedBoot(paths);
  const reason = whyNotKept({
    ...{ resource, clone, me, durable, peer_disks, constraint },
    kept: await inspectDisks(vm, disks),
    unfinished: await readUnfinishedRestore(paths),
    is_forced: isForced(forced, durable),
    journals: [...(await journalAttribute.query(resource)).keys()],
    inconsistent: await inconsistentNodes(vm),
    points: await syncPointsAttribute.query(resource),
    records: [...(await forcedBootAttribute.query(resource)).values(), ...(forced ? [forced] : [])],
  });
  if (reason !== undefined) throw new AgentError('refused', reason);
}

async function inspectDisks(vm: ConfiguredVm, disks: readonly NamedDisk[]): Promise<KeptDisk[]> {
  const copies = await readCopies(vm.paths, engineOf(vm));
  const inspect = async ({ name, source, is_replicated }: NamedDisk): Promise<KeptDisk> => {
    const copy = is_replicated ? copies.find((one) => one.name === name) : undefined;
    const has_changed = await hasChangedSinceClose(copy, source).catch((error: unknown) => {
      if (systemCodeOf(error) === 'ENOENT') return true;
      throw error;
    });
    return { name, is_replicated, copy, has_changed };
  };
  return await Promise.all(disks.map(inspect));
}
