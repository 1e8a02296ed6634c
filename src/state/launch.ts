import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join, basename, dirname } from 'node:path';
import * as v from 'valibot';
import { engineSpec, type EngineSpec } from '../config/engine-spec.js';
import { logLevels } from '../common/log-level.js';
import { AgentError, messageOf, quote, systemCodeOf } from '../common/error.js';
import type { ResourcePaths } from '../common/paths.js';
import { storeSummary } from '../common/store-summary.js';
import { BITMAP_SUFFIX, disksWithFile, forgetCopy, migrateLineages } from './disk-copies.js';
import { requireNoRestore } from './restore-marker.js';

/** This node's copy of a replicated device store at start, and the generation in state.json at that time. */
const storeAtStart = v.strictObject({
  // Release 0.8.0 cannot read launch.json without `modified_s`. Nothing uses its value.
  summary: v.object({ ...storeSummary.entries, modified_s: v.optional(v.number()) }),
  generation: v.number(),
});

/** The runtime configuration in launch.json. `start` writes it, and the supervisor updates it until `stop`. */
const launchRecord = v.strictObject({
  version: v.literal(1),
  resource: v.string(),
  node: v.string(),
  /** The other nodes that may have a replica, or have had the guest. */
  peers: v.array(v.string()),
  vm_uuid: v.string(),
  log_level: v.picklist(logLevels),
  /** The resource may run in a cluster without fencing. */
  allow_unfenced: v.optional(v.boolean(), false),
  /** Any node may boot the guest. */
  boot_elsewhere: v.optional(v.boolean(), false),
  /** The cold-boot parameters whose value on this node does not follow the other nodes. */
  local_parameters: v.optional(v.array(v.string())),
  /** The contents of this node's replicated disks at start. */
  copies: v.optional(v.picklist(['none', 'blank', 'written']), 'none'),
  /** Paths and NBD addresses of the writable shared disks. */
  shared_disks: v.optional(v.array(v.string()), []),
  nvram: v.optional(storeAtStart),
  tpm: v.optional(storeAtStart),
});
export type Launch = v.InferOutput<typeof launchRecord>;

/**
 * Creates the populated run directory atomically, by rename. If two starts race, one wins and neither sees partial
 * contents.
 * @throws AgentError state-unusable
 */
export async function createRunDir(paths: ResourcePaths, launch: Launch, spec: EngineSpec): Promise<void> {
  requireNoRestore(paths);
  const temporary = join(dirname(paths.run_dir), `.${launch.resource}.${process.pid}`);
  try {
    await mkdir(dirname(temporary), { recursive: true, mode: 0o755 });
    await mkdir(temporary, { mode: 0o700 });
    await writeFile(join(temporary, basename(paths.spec)), `${JSON.stringify(spec, null, 2)}\n`, {
      mode: 0o600,
    });
    await writeFile(join(temporary, basename(paths.launch)), `${JSON.stringify(launch)}\n`, { mode: 0o600 });
    await removeStaleBitmaps(paths, spec);
    await migrateLineages(paths);
    await rename(temporary, paths.run_dir);
  } catch (error) {
    await rm(temporary, { recursive: true, force: true });
    const code = systemCodeOf(error);
    if (code === 'ENOTEMPTY' || code === 'EEXIST') return;
    throw new AgentError('state-unusable', `failed to create ${paths.run_dir}: ${messageOf(error)}`, {
      cause: error,
    });
  }
}

/** Deletes the dirty bitmaps of disks that are no longer replicated. Untracked writes would make them invalid. */
async function removeStaleBitmaps(paths: ResourcePaths, { machine }: EngineSpec): Promise<void> {
  const used = new Set(machine.disks.map(({ marks }) => marks));
  for (const disk of await disksWithFile(paths, BITMAP_SUFFIX).catch(() => []))
    if (!used.has(join(paths.state_dir, `${disk}${BITMAP_SUFFIX}`))) await forgetCopy(paths, disk);
}

/** @throws AgentError not-running: nothing was started here. */
export async function readLaunch(path: string): Promise<Launch> {
  try {
    return v.parse(launchRecord, JSON.parse(await readFile(path, 'utf8')));
  } catch (error) {
    const why = quote(messageOf(error));
    throw new AgentError('not-running', `${path} cannot be read (${why}): start the resource`, {
      cause: error,
    });
  }
}

/** The configuration of the running engine. @throws AgentError not-running */
export async function readSpec({ spec }: ResourcePaths): Promise<EngineSpec> {
  try {
    return v.parse(engineSpec, JSON.parse(await readFile(spec, 'utf8')));
  } catch (error) {
    throw new AgentError('not-running', `${spec} cannot be read (${quote(messageOf(error))})`, {
      cause: error,
    });
  }
}

/** @throws AgentError state-unusable */
export function saveLaunch(paths: ResourcePaths, launch: Launch): Promise<void> {
  return replace(paths.launch, `${JSON.stringify(launch)}\n`);
}

/** @throws AgentError state-unusable */
export function saveSpec(paths: ResourcePaths, spec: EngineSpec): Promise<void> {
  return replace(paths.spec, `${JSON.stringify(spec, null, 2)}\n`);
}

async function replace(path: string, content: string): Promise<void> {
  try {
    await writeFile(`${path}.new`, content, { mode: 0o600 });
    await rename(`${path}.new`, path);
  } catch (error) {
    throw new AgentError('state-unusable', `failed to update ${path}: ${quote(messageOf(error))}`, {
      cause: error,
    });
  }
}
