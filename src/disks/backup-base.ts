// Selects the earlier backup that an incremental backup builds on.
import { readdir, realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { AgentError, messageOf } from '../common/error.js';
import { CHAIN_IMAGES_MAX, closeChain, openChain, type Chain } from './backup-chain.js';
import { findFailedCheck } from './failed-check.js';
import { readManifest, type Manifest } from './manifest.js';
import type { Reporter } from './reporter.js';

export interface BaseQuery {
  readonly vm_uuid: string;
  /** The directory of the new backup. */
  readonly directory: string;
  /** The backup that the user has named. */
  readonly base: string | undefined;
  /** For each disk name, the backups in the engine's change record. */
  readonly recorded: ReadonlyMap<string, readonly string[]>;
}

export interface Base {
  readonly directory: string;
  /** The open images of each disk that can be backed up incrementally. The caller must close them. */
  readonly chains: ReadonlyMap<string, Chain>;
}

interface Candidate {
  readonly directory: string;
  readonly manifest: Manifest;
}

/**
 * Takes the named backup, or else the newest usable one beside the new backup. Warns about each disk that needs a full copy.
 * @returns undefined if all disks need one
 * @throws AgentError refused if the named backup is damaged or belongs to another VM
 */
export async function selectBase(query: BaseQuery, report: Reporter): Promise<Base | undefined> {
  const candidates = query.base === undefined ? await siblingsOf(query) : [await named(query.base, query)];
  let lost: Candidate | undefined;
  for (const candidate of candidates) {
    if (await hasFailedCheck([candidate.directory], report)) return undefined;
    if (recordedEntries(candidate, query).length === 0) {
      lost ??= candidate;
      continue;
    }
    try {
      return await openBase(candidate, query, report);
    } catch (error) {
      if (query.base !== undefined) throw error;
      report.warn(`skipping the backup ${candidate.directory}: ${messageOf(error)}`);
    }
  }
  report.warn(
    lost
      ? `the change record since ${lost.directory} was lost: making a full backup`
      : `${dirname(query.directory)} has no usable earlier backup of this VM: making a full backup (--base names one elsewhere)`,
  );
  return undefined;
}

export async function closeBase(base: Pick<Base, 'chains'> | undefined): Promise<void> {
  await Promise.all([...(base?.chains.values() ?? [])].map(closeChain));
}

/** Storage that has damaged one backup may have damaged older ones too, so none of them replaces it as the base. */
async function hasFailedCheck(directories: readonly string[], report: Reporter): Promise<boolean> {
  const failed = await findFailedCheck(directories);
  if (failed !== undefined) report.warn(`the check of ${failed} has failed: making a full backup`);
  return failed !== undefined;
}

async function named(directory: string, { vm_uuid }: BaseQuery): Promise<Candidate> {
  const manifest = await readManifest(directory);
  if (manifest.vm_uuid === vm_uuid) return { directory, manifest };
  const message = `${directory} belongs to VM ${manifest.vm_uuid}, not ${vm_uuid}: give --base a backup of this VM`;
  throw new AgentError('refused', message);
}

/** Newest first. */
async function siblingsOf({ directory: target, vm_uuid }: BaseQuery): Promise<Candidate[]> {
  const parent = dirname(target);
  const found: Candidate[] = [];
  for (const name of await readdir(parent).catch(() => [])) {
    const directory = join(parent, name);
    const manifest = await readManifest(directory).catch(() => undefined);
    if (manifest?.vm_uuid === vm_uuid) found.push({ directory, manifest });
  }
  return found.sort((one, other) => Date.parse(other.manifest.time) - Date.parse(one.manifest.time));
}

function recordedEntries({ manifest }: Candidate, { recorded }: BaseQuery) {
  return manifest.disks.filter(({ name, id }) => id !== undefined && recorded.get(name)?.includes(id));
}

async function openBase(candidate: Candidate, query: BaseQuery, report: Reporter): Promise<Base | undefined> {
  // A link such as `latest` may point elsewhere tomorrow.
  const directory = await realpath(candidate.directory);
  const chains = new Map<string, Chain>();
  try {
    for (const entry of recordedEntries(candidate, query))
      chains.set(entry.name, await openChain(directory, candidate.manifest, entry));
  } catch (error) {
    await closeBase({ chains });
    throw error;
  }
  const needed = [...chains.values()].flat().map(({ file }) => dirname(file.path));
  if (await hasFailedCheck(needed, report)) {
    await closeBase({ chains });
    return undefined;
  }
  for (const name of query.recorded.keys()) {
    const chain = chains.get(name);
    if (!chain) {
      report.warn(`the change record of ${name} since ${directory} was lost: copying all of ${name}`);
    } else if (chain.length === CHAIN_IMAGES_MAX) {
      report.warn(`the backup chain of ${name} has ${CHAIN_IMAGES_MAX} images: copying all of ${name}`);
      chains.delete(name);
      await closeChain(chain);
    }
  }
  return chains.size > 0 ? { directory, chains } : undefined;
}
