// The permission for a resync to overwrite a disk with unknown data. The engine enforces it; see overwrite.rs.
import { readFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { mkdirDurably, removeDurably, writeDurably } from '../common/durable-file.js';
import { systemCodeOf } from '../common/error.js';
import type { ResourcePaths } from '../common/paths.js';
import { nameOfSource, type DiskSource } from '../domain/disk-source.js';
import { identifyStorage } from '../engine/identify.js';
import { readSpec } from './launch.js';

export interface TargetDisk {
  /** The target name in the domain XML, `nvram` or `tpm`. */
  readonly name: string;
  readonly source: DiskSource;
}

export const PERMIT_SUFFIX = '.overwrite';

function permitPath({ state_dir }: ResourcePaths, disk: string): string {
  return join(state_dir, `${disk}${PERMIT_SUFFIX}`);
}

/**
 * Names a disk by its path and its storage identity, as the engine does. A missing disk gets a label that matches nothing.
 * @throws AgentError missing-requirement
 */
export async function labelOf(engine: string, source: DiskSource): Promise<string> {
  const name = nameOfSource(source);
  const identity = source.kind === 'local' ? await identifyStorage(engine, name) : name;
  return `${name}\n${identity ?? ''}\n`;
}

/**
 * Permits one resync of each disk. A running engine reads the permit at the primary's next attempt. The permit does not
 * cover another disk at the same path, and it ends when the guest runs from the disk.
 */
export async function permitOverwrite(
  paths: ResourcePaths,
  engine: string,
  disks: readonly TargetDisk[],
): Promise<void> {
  await mkdirDurably(paths.state_dir, 0o700);
  for (const { name, source } of disks)
    await writeDurably(permitPath(paths, name), await labelOf(engine, source), 0o600);
}

/** Permits the replicated disks of the running engine. @throws AgentError not-running */
export async function permitConfiguredDisks(paths: ResourcePaths, engine: string): Promise<void> {
  const { disks } = (await readSpec(paths)).machine;
  const replicated = disks.flatMap(({ marks, source }) =>
    marks ? [{ name: basename(marks, '.marks'), source }] : [],
  );
  await permitOverwrite(paths, engine, replicated);
}

/** Those of `disks` for which the running engine has refused a resync. */
export async function refusedDisks<Disk extends TargetDisk>(
  { state_dir }: ResourcePaths,
  disks: readonly Disk[],
): Promise<Disk[]> {
  const refused = [];
  for (const disk of disks) {
    const label = await readFile(join(state_dir, `${disk.name}.foreign`), 'utf8').catch((error: unknown) => {
      if (systemCodeOf(error) === 'ENOENT') return '';
      throw error;
    });
    if (label.startsWith(`${nameOfSource(disk.source)}\n`)) refused.push(disk);
  }
  return refused;
}

export async function revokePermit(paths: ResourcePaths, disk: string): Promise<void> {
  await removeDurably(permitPath(paths, disk));
}
