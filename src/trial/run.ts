// The life of a trial VM: check ─► copy the backup ─► boot ─► the user's session ─► remove everything.
import { once } from 'node:events';
import { mkdir } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { checkInstallation } from '../actions/check-start.js';
import { AgentError } from '../common/error.js';
import { enginePath, pathsOf, runRoot, type Environment, type ResourcePaths } from '../common/paths.js';
import { storesOf } from '../config/device-store.js';
import { prepareStore } from '../config/store-file.js';
import type { Manifest } from '../disks/manifest.js';
import type { Reporter } from '../disks/reporter.js';
import { StoredBackup } from '../disks/stored-backup.js';
import type { Vm } from '../domain/vm.js';
import { serveDisplay } from './display.js';
import { TrialEngine, checkIsolation } from './engine.js';
import { ownFolder, removeAbandoned, withFolder } from './folder.js';
import { checkTrialStorage, prepareTrial, type TrialRequest } from './prepare.js';

/** A name with a leading dot is not a resource, so `kemari status` ignores the run directory. */
const RUN_PREFIX = '.trial';

export interface RunningTrial {
  readonly backup: Manifest;
  readonly paths: ResourcePaths;
  readonly qemu_pid: number | null;
  /** The directory of the disks. */
  readonly folder: string;
  /** See `TrialEngine.namespace`. */
  readonly namespace: string;
  /** The socket of the VNC server, if the guest has a video device. */
  readonly display: string | undefined;
}

/** Resolves when the user leaves, or when QEMU has exited. */
export type Session = (trial: RunningTrial) => Promise<'left' | 'disconnected'>;

interface Context {
  readonly env: Environment;
  readonly signal: AbortSignal;
  readonly report: Reporter;
  readonly session: Session;
}

/** Runs a trial VM until its session ends, its guest powers off or `signal` aborts. Leaves nothing behind. @throws AgentError */
export async function runTrial(request: TrialRequest, context: Context): Promise<void> {
  const { env, signal, report } = context;
  await checkInstallation(env);
  await checkIsolation();
  // Several hosts may share the storage.
  const prefix = `kemari-trial-${hostname()}`;
  const folder = ownFolder(request.storage, prefix);
  const runFolder = ownFolder(runRoot(env), RUN_PREFIX);
  const backup = await StoredBackup.open(request.directory);
  try {
    await removeAbandoned(request.storage, prefix);
    await removeAbandoned(runRoot(env), RUN_PREFIX);
    const bytes = backup.manifest.disks.reduce((sum, disk) => sum + disk.bytes, 0);
    await checkTrialStorage(request, bytes);
    await withFolder(folder, async () => {
      const vm = await prepareTrial(backup, request, folder, signal, report);
      await backup.close();
      const directories = { KEMARI_RUN_DIR: runFolder, KEMARI_STATE_DIR: folder, KEMARI_LOG_DIR: folder };
      const paths = pathsOf(vm.name, directories);
      await mkdir(runRoot(env), { recursive: true, mode: 0o755 });
      await withFolder(runFolder, () => runGuest(vm, { backup: backup.manifest, paths, folder }, context));
    });
  } finally {
    await backup.close();
  }
}

async function runGuest(
  vm: Vm,
  trial: Pick<RunningTrial, 'backup' | 'paths' | 'folder'>,
  { env, signal, session }: Context,
): Promise<void> {
  const { paths } = trial;
  await mkdir(paths.run_dir);
  await mkdir(paths.state_dir);
  const stores = storesOf(vm).map((store) => ({ ...store, mode: 'shared' as const }));
  for (const store of stores) await prepareStore(store, paths.state_dir, enginePath(env));
  if (signal.aborted) throw new AgentError('refused', 'cancelled');
  const aborted = once(signal, 'abort');
  const engine = await TrialEngine.start(vm, stores, paths, env);
  const display = vm.vnc && join(paths.run_dir, 'vnc.sock');
  let closeDisplay: (() => void) | undefined;
  let attached: ReturnType<Session> | undefined;
  try {
    if (display !== undefined) closeDisplay = await serveDisplay(display, engine);
    const { qemu_pid, ended } = await engine.boot();
    attached = session({ ...trial, qemu_pid, namespace: engine.namespace, display });
    // After a disconnection, only the engine can tell a power-off from a failure.
    await Promise.race([aborted, ended, attached.then((how) => (how === 'left' ? undefined : ended))]);
  } finally {
    closeDisplay?.();
    await engine.kill();
    // The session restores the terminal. The race has reported any failure that matters.
    await Promise.allSettled([attached]);
  }
}
