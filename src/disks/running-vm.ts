// Finds the disks of a VM whose engine runs on this node.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { wasStarted } from '../actions/context.js';
import { noRunDirError } from '../actions/orphans.js';
import { AgentError } from '../common/error.js';
import type { ResourcePaths } from '../common/paths.js';
import { nameOfSource } from '../domain/disk-source.js';
import { readSpec } from '../state/launch.js';
import { pendingChanges } from '../state/pending-changes.js';
import type { ConfiguredVm } from './configured-vm.js';

/** @throws AgentError if no engine on this node serves its disks */
export async function diskSocketOf(paths: ResourcePaths): Promise<string> {
  if (!wasStarted(paths)) throw await noRunDirError(paths, ': see kemari status');
  const socket = join(paths.run_dir, 'disks.sock');
  if (existsSync(socket)) return socket;
  throw new AgentError(
    'refused',
    `the engine of ${paths.resource} does not serve its disks: it is changing its role; try again`,
  );
}

/** @throws AgentError unless the domain XML names the disks that the engine uses, in the same order */
export async function requireSameDisks({ paths, values, disks }: ConfiguredVm): Promise<void> {
  const { machine } = await readSpec(paths);
  const sources = (of: ConfiguredVm['disks'] | typeof machine.disks) =>
    JSON.stringify(of.map(({ source }) => nameOfSource(source)));
  // The engine may run the definition that it received with the guest, instead of its own.
  const isAdopted = (await pendingChanges(paths)).includes('disks');
  if (!isAdopted && sources(machine.disks) === sources(disks)) return;
  throw new AgentError(
    'refused',
    `the disks in ${values.config} differ from those of the running VM: undo the change, or disable and enable the resource`,
  );
}
