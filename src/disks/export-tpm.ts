// Returns the TPM state to libvirt.
import { existsSync } from 'node:fs';
import { chmod, link } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { mkdirDurably, syncPath, writeDurably } from '../common/durable-file.js';
import { AgentError, messageOf } from '../common/error.js';
import { isBlank, readImage } from '../config/store-image.js';
import { recordExport } from '../config/tpm-file.js';
import { SWTPM_STATE, convertTpmState } from '../host/convert-tpm.js';
import { hasInconsistentDisk, readCopies } from '../state/disk-copies.js';
import { DurableStore } from '../state/durable-state.js';
import { isRestoreIncomplete } from '../state/restore-marker.js';
import { engineOf, type ConfiguredVm } from './configured-vm.js';
import { whyNotNewest } from './decide-export-tpm.js';
import { isActiveHere, peerStates } from './node-states.js';

export interface Exported {
  readonly file: string;
  /** The new name of the state that libvirt had before, or null if it had none. */
  readonly previous: string | null;
}

/** Writes the TPM state of a stopped VM to libvirt's state directory. Leaves Kemari's file unchanged. @throws AgentError */
export async function exportTpm(vm: ConfiguredVm): Promise<Exported> {
  const { paths, node } = vm;
  const { tpm } = vm.vm;
  if (!tpm) throw new AgentError('refused', `${paths.resource} has no TPM: see <tpm> in ${vm.values.config}`);
  const refusal = whyNotNewest({
    resource: paths.resource,
    clone: vm.clone,
    me: node,
    is_active: await isActiveHere(vm),
    is_replicated:
      vm.values.failover_journal_mib > 0 ||
      vm.disks.some(({ name, is_replicated }) => name === 'tpm' && is_replicated),
    is_inconsistent: isRestoreIncomplete(paths) || hasInconsistentDisk(await readCopies(paths, engineOf(vm))),
    durable: await new DurableStore(paths).load(),
    peers: await peerStates(vm),
  });
  if (refusal !== undefined) throw new AgentError('refused', refusal);
  const file = join(tpm.libvirt_directory, SWTPM_STATE);
  try {
    const image = await readImage('tpm', tpm.path);
    if (!image || isBlank(image)) throw new Error('the file is missing or blank; run this on the other node');
    const state = await convertTpmState(engineOf(vm), 'export', image);
    await createReachable(dirname(tpm.libvirt_directory));
    await mkdirDurably(tpm.libvirt_directory, 0o700);
    const previous = existsSync(file) ? freeName(file) : null;
    if (previous !== null) await link(file, previous);
    await writeDurably(file, state, 0o600);
    await recordExport(tpm, image, state);
    return { file, previous };
  } catch (error) {
    throw new AgentError('refused', `failed to export ${tpm.path}: ${messageOf(error)}`, { cause: error });
  }
}

/**
 * libvirt gives the last directory to swtpm's user at each start, but corrects no parent. That user must be able to
 * pass each new parent, whatever the umask.
 */
export async function createReachable(directory: string): Promise<void> {
  if (existsSync(directory)) return;
  await createReachable(dirname(directory));
  await mkdirDurably(directory, 0o711);
  await chmod(directory, 0o711);
  await syncPath(directory);
}

function freeName(file: string): string {
  for (let number = 1; ; number++) {
    const name = `${file}.before-export.${number}`;
    if (!existsSync(name)) return name;
  }
}
